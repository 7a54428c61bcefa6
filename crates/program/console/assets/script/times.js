// Shows times in UTC or in the browser's zone. The choice stays in the browser, so a link means the same to everybody.

const ZONE_KEY = "thalweg-local-time";

/** The fields that take a time, among other things. */
const TIME_FIELDS = ["from", "since", "until", "to"];

const zoneButton = /** @type {HTMLElement} */ (document.getElementById("zone"));

function isLocal() {
  return zoneButton.getAttribute("aria-pressed") === "true";
}

/** @param {Date} date */
function timeText(date) {
  const minutes = isLocal() ? -date.getTimezoneOffset() : 0;
  const wall = new Date(date.getTime() + minutes * 60000).toISOString().replace("T", " ").slice(0, -1);
  const offset = new Date(Math.abs(minutes) * 60000).toISOString().slice(11, 16);
  return isLocal() ? `${wall}${minutes < 0 ? "-" : "+"}${offset}` : `${wall} UTC`;
}

/**
 * @template {ParentNode} Root
 * @param {Root} root
 */
function withTimes(root) {
  for (const time of root.querySelectorAll("time")) time.textContent = timeText(new Date(time.dateTime));
  return root;
}

/** @param {boolean} local */
function chooseZone(local) {
  zoneButton.setAttribute("aria-pressed", String(local));
  withTimes(document);
}

zoneButton.addEventListener("click", () => {
  chooseZone(!isLocal());
  localStorage.setItem(ZONE_KEY, String(isLocal()));
});

try {
  if (localStorage.getItem(ZONE_KEY) === "true") chooseZone(true);
} catch {
  // A browser that refuses storage starts each page in UTC.
}

// The server takes a time without a zone for UTC. Somebody who reads local times also types them.
document.addEventListener("formdata", (event) => {
  const { formData } = /** @type {FormDataEvent} */ (event);
  for (const name of TIME_FIELDS.filter(isLocal)) {
    const isTopic = name === "to" && !formData.has("group");
    const typed = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d)(:[\d:.]+)?)?$/i.exec(String(formData.get(name)).trim());
    const date = typed && new Date(`${typed[1]}T${typed[2] ?? "00"}${typed[3] ?? ":00"}`);
    // A day that does not exist is left for the server to refuse.
    if (date?.getDate() === Number(typed?.[1].slice(-2)) && !isTopic) formData.set(name, timeText(date).replace(":00.000", ""));
  }
});

