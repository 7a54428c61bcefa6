// An edit hides a form's preview, and a second click sends nothing. Without the script, the style sheet shows either the form or its
// preview, and the server refuses a form that comes twice.

/** @param {HTMLFormElement} form */
function fieldValues(form) {
  const fields = /** @type {HTMLInputElement[]} */ ([...form.elements]);
  return JSON.stringify(fields.map((field) => [field.value, field.checked]));
}

/** It compares with what the server has sent, because the form may have been edited before the script came, or restored by the browser. */
function hideOutdatedPreview() {
  const [editor, preview, outdated] = ["edit", "preview", "outdated"].map((id) => document.getElementById(id));
  if (!(editor instanceof HTMLFormElement) || !preview || !outdated) return;
  const previewed = /** @type {HTMLFormElement} */ (editor.cloneNode(true));
  previewed.reset();
  const isEdited = fieldValues(editor) !== fieldValues(previewed);
  preview.hidden = isEdited;
  outdated.hidden = !isEdited;
}

// The buttons stay enabled, because a disabled one would not send its name.
document.addEventListener("submit", (event) => {
  const form = /** @type {HTMLFormElement} */ (event.target);
  if (form.getAttribute("method") !== "post") return;
  if (form.hasAttribute("aria-busy")) event.preventDefault();
  form.setAttribute("aria-busy", "true");
});

document.addEventListener("input", (event) => {
  hit(event, "form")?.removeAttribute("aria-busy");
  hideOutdatedPreview();
});

addEventListener("pageshow", () => {
  for (const form of document.forms) form.removeAttribute("aria-busy");
  hideOutdatedPreview();
});

hideOutdatedPreview();


// A large session takes several answers. Without the script, the person presses the button.
const handover = document.getElementById("handover");
if (handover instanceof HTMLFormElement) handover.requestSubmit();
