// Opens a record below its row, and goes on with a search until its page is full.

/** A longer address of a list is handed on without its place in the search. */
const BACK_LENGTH_MAX = 8000;

/**
 * @param {string} address
 * @param {AbortSignal} [signal]
 */
async function load(address, signal) {
  const response = await fetch(address, { signal });
  return withTimes(new DOMParser().parseFromString(await response.text(), "text/html"));
}

/** @param {HTMLElement} opener */
async function toggleRecord(opener) {
  const row = /** @type {HTMLTableRowElement} */ (opener.closest("tr"));
  const wasOpen = opener.getAttribute("aria-expanded") === "true";
  opener.setAttribute("aria-expanded", String(!wasOpen));
  if (wasOpen) return document.getElementById(opener.dataset.row ?? "")?.remove();
  const below = Object.assign(document.createElement("tr"), { className: "opened", id: `record-${Math.random().toString(36).slice(2)}` });
  const cell = Object.assign(below.insertCell(), { colSpan: row.cells.length, textContent: "Reading…" });
  opener.dataset.row = below.id;
  row.after(below);
  const back = new URL(location.href);
  if (back.search.length > BACK_LENGTH_MAX) back.searchParams.delete("rest");
  try {
    const page = await load(`${opener.dataset.record}&back=${encodeURIComponent(back.pathname + back.search)}`);
    cell.replaceChildren(page.querySelector("main .record, main [role=alert]") ?? "Reload the page, and log in again.");
  } catch {
    cell.textContent = "The server cannot be reached.";
  }
}

document.addEventListener("click", (event) => {
  const row = hit(event, "a, input") || getSelection()?.isCollapsed === false ? null : hit(event, "tr");
  const opener = hit(event, "[data-record]") ?? row?.querySelector("[data-record]");
  if (opener instanceof HTMLElement) void toggleRecord(opener);
});

/** The record whose field has just become a column opens again, for the next one. */
function reopenRecord() {
  const [partition, offset] = new URLSearchParams(location.search).get("open")?.split("/") ?? [];
  const end = CSS.escape(`&partition=${partition}&offset=${offset}`);
  const opener = document.querySelector(`[data-record$="${end}"]:not([data-row])`);
  if (!(opener instanceof HTMLElement)) return;
  opener.focus();
  void toggleRecord(opener);
}

/** Adds the rows of a search's next steps until the page is full, the search ends, or the user stops it. */
async function goOnSearching() {
  const stopping = new AbortController();
  const stop = Object.assign(document.createElement("button"), { textContent: "Stop", className: "plain" });
  stop.addEventListener("click", () => stopping.abort());
  document.getElementById("progress")?.after(stop);
  try {
    let link;
    while ((link = document.querySelector("a[data-follow]")) instanceof HTMLAnchorElement) {
      link.hidden = true;
      const step = await load(link.dataset.follow ?? "", stopping.signal);
      const progress = step.getElementById("progress");
      document.getElementById("progress")?.before(...step.querySelectorAll("main [role=alert]"));
      if (!progress) break;
      document.querySelector("#records tbody")?.append(...step.querySelectorAll("#records tbody tr"));
      document.getElementById("progress")?.replaceWith(progress);
      reopenRecord();
    }
  } catch {
    if (!stopping.signal.aborted) tell("The search has stopped, because the server cannot be reached.");
  }
  stop.remove();
  document.querySelector("a[data-follow]")?.removeAttribute("hidden");
}

reopenRecord();
if (document.querySelector("a[data-follow]")) void goOnSearching();
