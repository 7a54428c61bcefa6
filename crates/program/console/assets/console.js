// @ts-check
// Keeps live pages current, continues searches, and copies text. Every page is complete without it, except the tail.
// The markup that it inserts comes from this console's own server, which has escaped all text.
"use strict";

/** Older items leave the tail, so that a page that stays open does not grow. */
const TAIL_ITEMS_MAX = 200;
const RETRY_MS = 10000;

const notice = /** @type {HTMLElement} */ (document.getElementById("connection"));
const tail = document.querySelector("#tail tbody");
const pause = document.getElementById("pause");

/** @type {EventSource | null} */
let source = null;

/** @param {string} text Empty hides the notice. */
function tell(text) {
  notice.textContent = text;
  notice.hidden = text === "";
}

/** @param {MessageEvent<string>} event */
function markup(event) {
  const template = document.createElement("template");
  template.innerHTML = JSON.parse(event.data);
  return template.content;
}

/**
 * Replaces the live parts, except one that the user is working in.
 * @param {DocumentFragment} page
 */
function refresh(page) {
  for (const fresh of page.querySelectorAll("[data-live]")) {
    const old = document.getElementById(fresh.id);
    const selection = getSelection();
    const isSelected = selection?.isCollapsed === false && old?.contains(selection.anchorNode);
    if (!old || isSelected || old.querySelector(":focus-visible")) continue;
    for (const details of old.querySelectorAll("details[id][open]")) {
      fresh.querySelector(`#${details.id}`)?.setAttribute("open", "");
    }
    old.replaceWith(fresh);
  }
}

/** @param {DocumentFragment} items */
function showNewRecords(items) {
  tail?.prepend(items);
  while (tail && tail.children.length > TAIL_ITEMS_MAX) tail.lastElementChild?.remove();
}

function disconnect() {
  source?.close();
  source = null;
}

/** Only a visible page has a stream: a browser allows few connections to one server. */
function connect() {
  disconnect();
  if (document.hidden || pause?.getAttribute("aria-pressed") === "true") return;
  const opened = new EventSource(location.href);
  source = opened;
  opened.addEventListener("open", () => tell(""));
  opened.addEventListener("page", (event) => refresh(markup(event)));
  opened.addEventListener("records", (event) => showNewRecords(markup(event)));
  opened.addEventListener("problem", (event) => {
    disconnect();
    tell(markup(event).textContent ?? "");
  });
  opened.addEventListener("error", () => {
    tell("This page is not being updated. It keeps trying; reload it to see the cause.");
    // The browser itself tries again, unless the server has refused.
    if (opened.readyState === EventSource.CLOSED) setTimeout(() => source === opened && connect(), RETRY_MS);
  });
}

if (document.body.hasAttribute("data-stream")) {
  connect();
  document.addEventListener("visibilitychange", connect);
  addEventListener("pagehide", disconnect);
  pause?.addEventListener("click", () => {
    pause.setAttribute("aria-pressed", String(pause.getAttribute("aria-pressed") !== "true"));
    connect();
  });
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
      const response = await fetch(link.dataset.follow ?? "", { signal: stopping.signal });
      const step = new DOMParser().parseFromString(await response.text(), "text/html");
      const progress = step.getElementById("progress");
      document.getElementById("progress")?.before(...step.querySelectorAll("main [role=alert]"));
      if (!progress) break;
      document.querySelector("#records tbody")?.append(...step.querySelectorAll("#records tbody tr"));
      document.getElementById("progress")?.replaceWith(progress);
    }
  } catch {
    if (!stopping.signal.aborted) tell("The search has stopped, because the server cannot be reached.");
  }
  stop.remove();
  document.querySelector("a[data-follow]")?.removeAttribute("hidden");
}

if (document.querySelector("a[data-follow]")) void goOnSearching();

/** @param {string} text The clipboard's own interface needs TLS or localhost; this way works everywhere. */
function copy(text) {
  /** @param {ClipboardEvent} event */
  const fill = (event) => {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", fill, { once: true });
  return document.execCommand("copy");
}

for (const button of document.querySelectorAll("button")) {
  if (button.dataset.copy === undefined) continue;
  button.hidden = false;
  button.addEventListener("click", () => {
    button.textContent = copy(JSON.parse(button.dataset.copy ?? "")) ? "Copied" : "The browser refuses to copy";
  });
}

document.addEventListener("submit", (event) => {
  const button = event.submitter;
  if (button?.dataset.busy) button.textContent = button.dataset.busy;
});
