// Shows a chart's value under the pointer. The arrow keys do the same for a chart that has the focus.

const cursor = Object.assign(document.createElement("div"), { className: "cursor", hidden: true, role: "status" });
const reading = cursor.appendChild(document.createElement("span"));
document.querySelector("main")?.append(cursor);

/**
 * For each point, its place in thousandths of the width, its time in seconds, and its value in words.
 * @param {HTMLElement} chart
 * @returns {[number, number, string][]}
 */
function readingsOf(chart) {
  return JSON.parse(chart.dataset.readings ?? "[]");
}

/**
 * @param {HTMLElement | null} chart
 * @param {[number, number, string] | undefined} point
 */
function showReading(chart, point) {
  cursor.hidden = !point;
  if (!chart || !point) return;
  const [place, seconds, value] = point;
  const box = chart.getBoundingClientRect();
  cursor.dataset.seconds = String(seconds);
  cursor.classList.toggle("leftwards", place > 500);
  Object.assign(cursor.style, {
    left: `${scrollX + box.left + (box.width * place) / 1000}px`,
    top: `${scrollY + box.top}px`,
    height: `${box.height}px`,
  });
  reading.textContent = `${value}\n${timeText(new Date(seconds * 1000)).slice(11).replace(".000", "")}`;
}

/** @param {PointerEvent} event */
function point(event) {
  const chart = hit(event, "[data-readings]");
  if (!chart) return showReading(null, undefined);
  const box = chart.getBoundingClientRect();
  const place = ((event.clientX - box.left) / box.width) * 1000;
  showReading(chart, readingsOf(chart).sort(([one], [other]) => Math.abs(one - place) - Math.abs(other - place))[0]);
}

document.addEventListener("pointermove", point);
document.addEventListener("pointerdown", point);
document.addEventListener("focusout", () => showReading(null, undefined));
document.addEventListener("keydown", (event) => {
  const chart = hit(event, "[data-readings]");
  if (!chart || !["ArrowLeft", "ArrowRight", "Escape"].includes(event.key)) return;
  const points = readingsOf(chart);
  const shown = cursor.hidden ? Infinity : Number(cursor.dataset.seconds);
  const earlier = points.findLast(([, seconds]) => seconds < shown) ?? points[0];
  const later = points.find(([, seconds]) => seconds > shown) ?? points.at(-1);
  showReading(chart, { ArrowLeft: earlier, ArrowRight: later }[event.key]);
});

