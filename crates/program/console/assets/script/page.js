// What every page has: a line for trouble, buttons that copy, and buttons that say they are busy.
// Every page is complete without the script, except the tail. The markup that it inserts comes from this console's own server, which has
// escaped all text.
"use strict";

const COPIED_MS = 2000;

/** @param {string} text Empty hides the line. */
function tell(text) {
  const line = /** @type {HTMLElement} */ (document.getElementById("connection"));
  line.textContent = text;
  line.hidden = text === "";
}

/**
 * @param {Event} event
 * @param {string} selector
 */
function hit(event, selector) {
  return /** @type {HTMLElement | null} */ (event.target instanceof Element ? event.target.closest(selector) : null);
}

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

document.addEventListener("click", (event) => {
  const button = hit(event, "[data-copy]");
  if (!button) return;
  const label = (button.dataset.label ??= button.textContent ?? "");
  button.textContent = copy(JSON.parse(button.dataset.copy ?? "")) ? "Copied" : "The browser refuses to copy";
  setTimeout(() => (button.textContent = label), COPIED_MS);
});

document.addEventListener("submit", (event) => {
  const button = event.submitter;
  if (button?.dataset.busy) button.textContent = button.dataset.busy;
});

