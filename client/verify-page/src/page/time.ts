// Times in the words of the delivery certificate, so that a reader finds no contradiction between the two.

import { element } from "./dom.ts";
import type { Texts } from "./texts.ts";

/** In UTC, and in the reader's time zone if its clocks differ. */
export function moment(time: number, texts: Texts, format = formatMoment): HTMLElement {
  const { timeZone } = new Intl.DateTimeFormat().resolvedOptions();
  const [utc, local] = [format(time, texts, "UTC"), format(time, texts, timeZone)];
  const localTime = local !== utc && element("span", { className: "soft" }, ` (${timeZone}: ${local})`);
  return Object.assign(element("time", {}, utc, localTime), { dateTime: new Date(time).toISOString() });
}

/** Midnight is 24:00, so that a deadline names its last day. */
export const deadline = (time: number, texts: Texts): HTMLElement => moment(time, texts, formatDeadline);

function formatDeadline(time: number, texts: Texts, timeZone: string): string {
  const day = (at: number): string => new Date(at).toLocaleDateString("en", { timeZone });
  return day(time - 1) === day(time)
    ? formatMoment(time, texts, timeZone)
    : formatMoment(time - 1, texts, timeZone, "24:00");
}

function formatMoment(time: number, texts: Texts, timeZone: string, clock?: string): string {
  const part = (locale: string, options: Intl.DateTimeFormatOptions): string =>
    new Date(time).toLocaleString(locale, { ...options, timeZone });
  const offset = /GMT(?!\+00:00)(\S+)/.exec(part("en", { timeZoneName: "longOffset" }))?.[1] ?? "";
  const weekday = part(texts.locale, { weekday: "long" });
  const date = part(texts.locale, { dateStyle: "long" });
  return `${texts.moment(weekday, date, clock ?? part("en-GB", { timeStyle: "medium" }))} UTC${offset}`;
}
