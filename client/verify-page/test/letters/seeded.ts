// The seeded test of letters in browsers. `tools/check-verify-page letters` runs it: see tests/README.md.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";

import { chromium } from "playwright-core";

import { type Send, withFirefox, withWebKit } from "../webdriver.ts";
import { honestLetter, hostileLetter, htmlMail, irregularMail, Random } from "./generator.ts";
import { checkHonest, checkHostile, checkSameBytes, type Engine, shrink } from "./invariants.ts";
import { HONEST_REGRESSIONS, HOSTILE_REGRESSIONS } from "./regressions.ts";
import { BROWSER_SCRIPT } from "./views.ts";

const SEED = process.env.FAIRPOST_TEST_SEED ?? "1";
const SECONDS = Number(process.env.FAIRPOST_LETTER_SECONDS ?? 0);
const ENGINE_NAMES = (process.env.FAIRPOST_LETTER_ENGINES ?? (SECONDS ? "chromium,webkit,firefox" : "chromium")).split(
  ",",
);
/** A run without a duration has this many rounds. */
const SHORT_ROUNDS = 8;
const [HOSTILE_PER_ROUND, IRREGULAR_PER_ROUND] = [4, 25];
const CSS_FUNCTIONS = ["lch", "clamp", "min", "max", "has"];

const overWebDriver = (use: (engine: Engine) => Promise<void>) => async (send: Send) => {
  await send("Navigate", "/url", { url: "about:blank" });
  await send("SetTimeouts", "/timeouts", { script: 300_000 });
  const script = `document.body.append(Object.assign(document.createElement("script"), { text: arguments[0] }))`;
  await send("ExecuteScript", "/execute/sync", { script, args: [BROWSER_SCRIPT] });
  await use({
    evaluate: (code) => send("ExecuteScript", "/execute/sync", { script: `return window.${code}`, args: [] }),
  });
};

const ENGINES: Record<string, (use: (engine: Engine) => Promise<void>) => Promise<void>> = {
  async chromium(use) {
    const executablePath = execFileSync("sh", ["-c", 'command -v "${CHROMIUM:-chromium}"'], {
      encoding: "utf8",
    }).trim();
    const browser = await chromium.launch({ executablePath, args: ["--disable-gpu"] });
    try {
      // The letter must stay white in a dark page.
      const context = await browser.newContext({ offline: true, colorScheme: "dark" });
      context.setDefaultTimeout(300_000);
      const [page, printer] = [await context.newPage(), await context.newPage()];
      await page.evaluate(BROWSER_SCRIPT);
      await printer.emulateMedia({ media: "print" });
      await use({ evaluate: (code) => page.evaluate(code), printer });
    } finally {
      await browser.close();
    }
  },
  webkit: (use) => withWebKit(overWebDriver(use)),
  firefox: (use) => withFirefox(overWebDriver(use)),
};

/** Prints each failure at once, so that a run that is stopped early loses none. */
async function checkRound(engine: Engine, seed: string): Promise<number> {
  const seeds = (count: number): string[] => Array.from({ length: count }, (_, index) => `${seed} ${index}`);
  const [honest, hostile] = [honestLetter(seed), seeds(HOSTILE_PER_ROUND).map(hostileLetter)];
  const mails = [...[honest, ...hostile].map(htmlMail), ...seeds(IRREGULAR_PER_ROUND).map(irregularMail)];
  const failures = checkSameBytes(mails);
  const differences = await checkHonest(engine, honest);
  if (differences.length > 0) failures.push([...differences, honest].join("\n"));
  for (const [index, letter] of hostile.entries()) {
    const lackingFunction = index === 0 ? new Random(seed).pick(CSS_FUNCTIONS) : "";
    const check = (html: string): Promise<string[]> => checkHostile(engine, html, lackingFunction);
    if ((await check(letter)).length === 0) continue;
    const shrunk = await shrink(letter, async (html) => (await check(html)).length > 0);
    failures.push([...(await check(shrunk)), lackingFunction && `without ${lackingFunction}()`, shrunk].join("\n"));
  }
  for (const failure of failures) console.log(`FAILED in round ${seed}:\n${failure}\n`);
  return failures.length;
}

async function checkRegressions(engine: Engine): Promise<number> {
  const failures = checkSameBytes([...HONEST_REGRESSIONS, ...HOSTILE_REGRESSIONS].map(htmlMail));
  for (const letter of [...HONEST_REGRESSIONS, ...HOSTILE_REGRESSIONS]) {
    const isHonest = HONEST_REGRESSIONS.includes(letter);
    const faults = await (isHonest ? checkHonest(engine, letter) : checkHostile(engine, letter, ""));
    if (faults.length > 0) failures.push([...faults, letter].join("\n"));
  }
  for (const failure of failures) console.log(`FAILED again:\n${failure}\n`);
  return failures.length;
}

for (const name of ENGINE_NAMES) {
  test(`letters keep their words in ${name}`, async () => {
    await (ENGINES[name] ?? assert.fail(`no engine ${name}`))(async (engine) => {
      const end = Date.now() + (1000 * SECONDS) / ENGINE_NAMES.length;
      let [rounds, failures] = [0, await checkRegressions(engine)];
      while (SECONDS ? Date.now() < end : rounds < SHORT_ROUNDS)
        failures += await checkRound(engine, `${SEED} ${name} ${rounds++}`);
      const letters = `${rounds} honest and ${rounds * HOSTILE_PER_ROUND} hostile letters`;
      console.log(`FAIRPOST_TEST_SEED=${SEED}, ${name}: ${letters}, ${failures} failures`);
      assert.equal(failures, 0);
    });
  });
}
