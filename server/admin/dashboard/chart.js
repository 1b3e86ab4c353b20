// Charts with axes. Positions are percentages, so a chart fills its card and its text keeps its size.

import { el } from "./dom.js";
import { duration, number } from "./format.js";

/** @import { Child, Traffic } from "./types.js" */
/** @typedef {{x: number, text: string}} Tick A label at `x` percent of the width. */

const STEP_SECONDS = 30;

/** The widths of the time axis, in seconds. It widens as a new node collects history. */
const SPANS = [120, 480, 1200, 2400, 3600];

const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const DAY = new Intl.DateTimeFormat("en", { month: "short", day: "numeric", timeZone: "UTC" });

/** Days between the labels of the date axis. */
const DAYS_PER_TICK = 14;

/**
 * All and denied requests per second, over the last hour.
 * @param {Traffic} traffic
 * @param {boolean} isRecent Shows only the last two minutes, second by second.
 */
export function trafficChart(traffic, isRecent) {
  const { allowed_per_30s = [], denied_per_30s = [] } = traffic;
  const isBySecond = isRecent || allowed_per_30s.length * STEP_SECONDS <= SPANS[0];
  const step = isBySecond ? 1 : STEP_SECONDS;
  const denied = (isBySecond ? traffic.denied : denied_per_30s).map((count) => count / step);
  const totals = (isBySecond ? traffic.allowed : allowed_per_30s).map(
    (count, index) => count / step + denied[index],
  );
  const covered = totals.length * step;
  const span = SPANS.find((seconds) => seconds >= covered) ?? covered;
  const peak = Math.max(0, ...totals);
  const top = axisTop(peak || 1);
  /** @param {number} index */
  const x = (index) =>
    (100 - (100 * (totals.length - 1 - index) * step) / (span - step)).toFixed(2);
  /** @param {number[]} series @param {string} tone */
  const area = (series, tone) => {
    const points = series.map((rate, index) => `${x(index)},${y(rate, top)}`).join(" ");
    return [
      el("polygon", { class: tone, points: `${x(0)},100 ${points} 100,100` }),
      el("polyline", { class: tone, points }),
    ];
  };
  const lines = el(
    "svg",
    { viewBox: "0 0 100 100", preserveAspectRatio: "none" },
    area(totals, "all"),
    denied.some(Boolean) && area(denied, "denied"),
  );
  const ticks = [0, 25, 50, 75, 100].map((x) => ({
    x,
    text: x === 100 ? "now" : `−${duration(span * (1 - x / 100))}`,
  }));
  const description =
    `Requests per second over the last ${duration(covered)}: ` +
    `peak ${number(peak)} total, peak ${number(Math.max(0, ...denied))} denied`;
  return figure(description, top, ticks, lines, [
    el("span", {}, `Requests/s${isBySecond ? "" : ", 30 s averages"} · peak ${number(peak)}`),
    el("span", { class: "all" }, "Total"),
    el("span", { class: "denied" }, "Denied"),
  ]);
}

/**
 * A bar for each day.
 * @param {{date: string, used: number}[]} days Consecutive, oldest first.
 */
export function dayChart(days) {
  const peak = days.reduce((most, day) => (day.used > most.used ? day : most));
  const top = axisTop(Math.max(2, peak.used));
  const width = 100 / days.length;
  /** @param {string} date */
  const name = (date) => DAY.format(new Date(date));
  const bars = days.map(({ date, used }, index) => {
    // A day with few hits must still differ from one with none.
    const height = used && Math.max(1, (100 * used) / top);
    const place = {
      x: `${(index + 0.12) * width}%`,
      width: `${0.76 * width}%`,
      y: `${100 - height}%`,
      height: `${height}%`,
    };
    return el(
      "rect",
      { class: "all", ...place },
      el("title", {}, `${name(date)}: ${number(used)}`),
    );
  });
  const ticks = days
    .map(({ date }, index) => ({ x: (index + 0.5) * width, text: name(date) }))
    .filter((_, index) => (days.length - 1 - index) % DAYS_PER_TICK === 0);
  const caption =
    `Hits per day, last ${days.length} days` +
    (peak.used ? ` · peak ${number(peak.used)} on ${name(peak.date)}` : "");
  return figure(caption, top, ticks, bars, el("span", {}, caption));
}

/** The least round number at or above `peak` whose half is round, too. @param {number} peak */
function axisTop(peak) {
  const power = 10 ** Math.floor(Math.log10(peak));
  const factors = power === 1 ? [1, 2, 4, 6, 8] : [1, 2, 3, 4, 5, 6, 8];
  return power * (factors.find((factor) => factor * power >= peak) ?? 10);
}

/** @param {number} value @param {number} top */
function y(value, top) {
  return (100 - (100 * value) / top).toFixed(1);
}

/**
 * @param {string} description What a screen reader says instead of the picture.
 * @param {number} top The end of the vertical axis.
 * @param {Tick[]} ticks
 * @param {Child} marks
 * @param {Child} caption
 */
function figure(description, top, ticks, marks, caption) {
  const levels = [0, top / 2, top].map((value) => {
    const level = `${y(value, top)}%`;
    return [
      el("line", { x2: "100%", y1: level, y2: level }),
      el("text", { class: "level", x: -8, y: level }, COMPACT.format(value)),
    ];
  });
  const times = ticks.map(({ x, text }, index) => {
    // A narrow chart has room for every other label.
    const kind = (ticks.length - index) % 2 ? "tick" : "tick minor";
    return [
      el("line", { x1: `${x}%`, x2: `${x}%`, y1: "100%", y2: "104%" }),
      el("text", { class: kind, x: `${x}%`, y: "100%", dy: "1.6em" }, text),
    ];
  });
  return el(
    "figure",
    { class: "chart" },
    el("div", {}, el("svg", { role: "img", "aria-label": description }, levels, times, marks)),
    el("figcaption", {}, caption),
  );
}
