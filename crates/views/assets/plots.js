// Shows the values of a plot under the pointer or the arrow keys, and moves time axes and days to
// the reader's time zone. The collector draws everything, so the pages also work without this.
"use strict";
(() => {
  const format = (options) => new Intl.DateTimeFormat("en-GB", options).format;
  const date = format({ day: "numeric", month: "short" });
  const fullDate = format({ weekday: "long", day: "numeric", month: "long" });
  const minute = format({ hour: "2-digit", minute: "2-digit" });
  const offset = (at) => new Date(at).getTimezoneOffset() * 60000;
  const make = (tag, className, textContent = "") => Object.assign(document.createElement(tag), { className, textContent });

  function moveTicks(ticks) {
    const [from, to, every] = ["from", "to", "every"].map((key) => Number(ticks.dataset[key]));
    const model = ticks.firstElementChild;
    if (!model) return;

    ticks.replaceChildren();
    for (let index = Math.floor((from - offset(from)) / every) + 1; ; index++) {
      const wall = index * every;
      const at = wall + offset(wall + offset(wall));
      if (at >= to) break;

      const tick = ticks.appendChild(model.cloneNode(true));
      tick.setAttribute("x", `${(100 * (at - from)) / (to - from)}%`);
      tick.lastElementChild.textContent = minute(at) === "00:00" ? date(at) : minute(at);
    }
    ticks.dataset.local = "";
  }

  function moveDays() {
    let last;
    for (const heading of document.querySelectorAll("[data-day]")) {
      const day = fullDate(Number(heading.dataset.day));
      const text = day === fullDate(Date.now()) ? "Today" : day;
      if (heading.textContent !== text) heading.textContent = text;
      heading.hidden = day === last;
      last = day;
    }
  }

  // These are outside the regions, so a live update leaves them alone.
  const main = document.querySelector("main");
  const cursor = make("div", "plot-cursor");
  const tip = make("div", "plot-tip");
  tip.role = "status";
  cursor.hidden = tip.hidden = true;
  document.body.append(cursor, tip);
  let shown = null;

  function hide() {
    shown = null;
    cursor.hidden = tip.hidden = true;
  }

  function describe(plot, index, steps) {
    const { from, to } = plot.querySelector(".ticks").dataset;
    const length = (to - from) / steps;
    const at = Number(from) + index * length;
    const rows = [make("p", "quiet", `${date(at)} ${minute(at)} to ${minute(at + length)}`)];

    // The coordinates of a line are its steps and values.
    const point = new RegExp(`[ML]${Number(plot.dataset.first) + index} ([\\d.]+)`);
    for (const line of plot.querySelectorAll(".series")) {
      const value = line.getAttribute("d").match(point)?.[1];
      const row = make("p", line.parentNode.getAttribute("class"), `${line.dataset.name} `);
      row.append(make("b", "", value ? `${value} ${plot.dataset.unit}` : "not measured"));
      rows.push(row);
    }

    for (const marks of plot.querySelectorAll("g[data-name]")) {
      const isHere = [...marks.children].some((bar) => {
        const [x, width] = ["x", "width"].map((key) => (parseFloat(bar.getAttribute(key)) * steps) / 100);
        return x < index + 1 && x + width > index;
      });
      if (isHere) rows.push(make("p", `swatch is-${marks.dataset.name}`, marks.dataset.name));
    }
    return rows;
  }

  function show(plot, wanted) {
    const steps = Number(plot.dataset.steps);
    const index = Math.max(0, Math.min(steps - 1, wanted));
    shown = { plot, index };
    cursor.hidden = tip.hidden = false;
    const rows = describe(plot, index, steps);
    // A screen reader would repeat an unchanged text.
    if (rows.map((row) => row.textContent).join("") !== tip.textContent) tip.replaceChildren(...rows);

    const box = plot.getBoundingClientRect();
    const x = box.left + ((index + 0.5) * box.width) / steps;
    const left = x + 12 + tip.offsetWidth < box.right ? x + 12 : Math.max(4, x - 12 - tip.offsetWidth);
    const top = `${box.top + scrollY}px`;
    Object.assign(cursor.style, { left: `${x + scrollX}px`, top, height: `${box.height}px` });
    Object.assign(tip.style, { left: `${left + scrollX}px`, top });
  }

  function followPointer(event) {
    const plot = event.target.closest?.(".plot");
    if (!plot) return hide();
    const box = plot.getBoundingClientRect();
    show(plot, Math.floor(((event.clientX - box.left) / box.width) * plot.dataset.steps));
  }

  function followKey(event) {
    if (event.key === "Escape" || event.key === "Tab") return hide();
    const plot = event.target;
    const move = { ArrowLeft: -1, ArrowRight: 1, Home: -Infinity, End: Infinity }[event.key];
    if (!move || event.altKey || !plot.matches(".plot")) return;

    event.preventDefault();
    const index = shown?.plot === plot ? shown.index : Number(plot.dataset.steps);
    show(plot, index + move * (event.shiftKey ? 12 : 1));
  }

  // A live update restores what the collector drew.
  const updates = new MutationObserver(refresh);
  function refresh() {
    document.querySelectorAll(".ticks:not([data-local])").forEach(moveTicks);
    moveDays();
    if (shown?.plot.isConnected) show(shown.plot, shown.index);
    else hide();
    updates.takeRecords();
  }

  updates.observe(main, { subtree: true, attributes: true, childList: true, characterData: true });
  refresh();
  addEventListener("pointermove", followPointer);
  addEventListener("pointerdown", followPointer);
  addEventListener("keydown", followKey);
  addEventListener("resize", hide);
})();
