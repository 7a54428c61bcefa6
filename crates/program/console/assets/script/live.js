// Keeps a page current, from the events that its own address sends.

/** Older items leave the tail, so that a page that stays open does not grow. */
const TAIL_ITEMS_MAX = 200;
const RETRY_MS = 10000;

const tail = document.querySelector("#tail tbody");
const pause = document.getElementById("pause");

/** @type {EventSource | null} */
let source = null;

/**
 * The newest page, while it cannot be shown.
 * @type {DocumentFragment | null}
 */
let heldBack = null;

/** @param {MessageEvent<string>} event */
function markup(event) {
  const template = document.createElement("template");
  template.innerHTML = JSON.parse(event.data);
  return withTimes(template.content);
}

/**
 * Changes only what differs, so that the focus stays, and what the user has unfolded stays so.
 * @param {ChildNode} old
 * @param {ChildNode} fresh
 */
function update(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (!(old instanceof Element && fresh instanceof Element) || old.tagName !== fresh.tagName || old.id !== fresh.id) {
    return old.replaceWith(fresh);
  }
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) old.setAttribute(name, value);
  const olds = [...old.childNodes];
  const children = [...fresh.childNodes];
  children.forEach((child, index) => (olds[index] ? update(olds[index], child) : old.append(child)));
  olds.slice(children.length).forEach((child) => child.remove());
}

/** @param {DocumentFragment} page */
function refresh(page) {
  const selection = getSelection();
  if (selection?.isCollapsed === false && selection.anchorNode?.parentElement?.closest("[data-live]")) {
    heldBack = page;
    return tell("The figures are paused while text is selected.");
  }
  if (heldBack) tell("");
  heldBack = null;
  for (const details of document.querySelectorAll("details[id][open]")) page.getElementById(details.id)?.setAttribute("open", "");
  const focused = document.activeElement;
  const [region, target] = [focused?.closest("[data-live]"), focused?.getAttribute("href")];
  for (const fresh of page.querySelectorAll("[data-live]")) {
    const old = document.getElementById(fresh.id);
    if (old) update(old, fresh);
  }
  // The focus follows its link when the rows of a list change places.
  if (target && document.activeElement?.getAttribute("href") !== target) {
    [...(region?.querySelectorAll("a") ?? [])].find((link) => link.getAttribute("href") === target)?.focus({ preventScroll: true });
  }
}

document.addEventListener("selectionchange", () => heldBack && refresh(heldBack));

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
  opened.addEventListener("expired", () => {
    disconnect();
    location.reload();
  });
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
  // A logout ends this stream too, and the reload would cancel its request.
  document.querySelector("header form")?.addEventListener("submit", disconnect);
  pause?.addEventListener("click", () => {
    pause.setAttribute("aria-pressed", String(pause.getAttribute("aria-pressed") !== "true"));
    connect();
  });
}

