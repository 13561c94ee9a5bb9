// The three browsers, each with a page that has run `BROWSER_SCRIPT`.

import { execFileSync } from "node:child_process";

import { chromium } from "playwright-core";

import { type Send, withFirefox, withWebKit } from "../webdriver.ts";
import type { InBrowser } from "./in-browser.ts";
import { BROWSER_SCRIPT } from "./views.ts";

export interface Engine {
  /** The value of an expression, which may be a promise. */
  evaluate: (expression: string) => Promise<unknown>;
  /** The page as a PDF on A4. WebKit's driver cannot print. */
  print?: () => Promise<Buffer>;
  /** The top of the page as a picture. Only in Chromium. */
  screenshot?: () => Promise<Buffer>;
  /** Applies the styles for printing during `work`. Only Chromium can. */
  asOnPaper?: <T>(work: () => Promise<T>) => Promise<T>;
}

type Use = (engine: Engine) => Promise<void>;

/** Only a guard against a hang. */
const TIMEOUT_MS = 300_000;
const MARGIN_CM = 1;

export async function call<K extends keyof InBrowser>(
  { evaluate }: Engine,
  name: K,
  ...args: Parameters<InBrowser[K]>
): Promise<Awaited<ReturnType<InBrowser[K]>>> {
  let timer;
  const timeout = new Promise((_, reject) => (timer = setTimeout(reject, TIMEOUT_MS, new Error("the browser hangs"))));
  try {
    const result = await Promise.race([evaluate(`inBrowser.${name}(...${JSON.stringify(args)})`), timeout]);
    return result as Awaited<ReturnType<InBrowser[K]>>;
  } finally {
    clearTimeout(timer);
  }
}

const margins = <T>(size: T): Record<string, T> => ({ left: size, right: size, top: size, bottom: size });

async function overWebDriver(send: Send): Promise<Engine> {
  await send("Navigate", "/url", { url: "about:blank" });
  await send("SetTimeouts", "/timeouts", { script: TIMEOUT_MS });
  const script = `document.write("<!DOCTYPE html><body>"); document.close();
    document.body.append(Object.assign(document.createElement("script"), { text: arguments[0] }))`;
  await send("ExecuteScript", "/execute/sync", { script, args: [BROWSER_SCRIPT] });
  return { evaluate: (code) => send("ExecuteScript", "/execute/sync", { script: `return window.${code}`, args: [] }) };
}

async function withChromium(use: Use): Promise<void> {
  const executablePath = execFileSync("sh", ["-c", 'command -v "${CHROMIUM:-chromium}"'], { encoding: "utf8" }).trim();
  const browser = await chromium.launch({ executablePath, args: ["--disable-gpu"] });
  try {
    // The letter must stay white in a dark page.
    const page = await browser.newPage({ offline: true, colorScheme: "dark" });
    await page.setContent("<!DOCTYPE html>");
    await page.evaluate(BROWSER_SCRIPT);
    await use({
      evaluate: (code) => page.evaluate(code),
      print: () => page.pdf({ format: "A4", margin: margins(`${MARGIN_CM}cm`) }),
      screenshot: () => page.screenshot(),
      async asOnPaper(work) {
        await page.emulateMedia({ media: "print" });
        return work().finally(() => page.emulateMedia({ media: null }));
      },
    });
  } finally {
    await browser.close();
  }
}

export const ENGINES: Record<string, (use: Use) => Promise<void>> = {
  chromium: withChromium,
  webkit: (use) => withWebKit(async (send) => use(await overWebDriver(send))),
  firefox: (use) =>
    withFirefox(async (send) => {
      const paper = { page: { width: 21, height: 29.7 }, margin: margins(MARGIN_CM) };
      const print = async (): Promise<Buffer> =>
        Buffer.from((await send("Print", "/print", paper)) as string, "base64");
      await use({ ...(await overWebDriver(send)), print });
    }),
};
