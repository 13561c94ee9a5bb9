// The seeded test of letters in browsers. `tools/check-verify-page letters` runs it: see tests/README.md.

import assert from "node:assert/strict";
import { test } from "node:test";

import { type Engine, ENGINES } from "./engines.ts";
import { hostileFlowingLetter, hostileLetter, htmlMail, irregularMail, irregularStyles } from "./generator.ts";
import { honestLetter } from "./honest.ts";
import {
  checkColumns,
  checkDarkBorder,
  checkHonest,
  checkHostile,
  checkSameBytes,
  checkSlow,
  shrink,
} from "./invariants.ts";
import {
  CLIPPING_LETTERS,
  FULL_SIZE_LETTERS,
  HIDING_LETTERS,
  HONEST_REGRESSIONS,
  HOSTILE_REGRESSIONS,
  SLOW_LETTERS,
} from "./regressions.ts";

const SEED = process.env.FAIRPOST_TEST_SEED ?? "1";
const SECONDS = Number(process.env.FAIRPOST_LETTER_SECONDS ?? 0);
const ENGINE_NAMES = (process.env.FAIRPOST_LETTER_ENGINES ?? (SECONDS ? "chromium,webkit,firefox" : "chromium")).split(
  ",",
);
/** A run without a duration has this many rounds. */
const SHORT_ROUNDS = 3;
const [HOSTILE_PER_ROUND, IRREGULAR_PER_ROUND] = [4, 25];

/** Prints each failure at once, so that a run that is stopped early loses none. */
function report(title: string, faults: string[], letter = ""): number {
  if (faults.length > 0)
    console.log([`FAILED ${title}:`, ...faults, JSON.stringify(letter.slice(0, 20_000)), ""].join("\n"));
  return Math.min(faults.length, 1);
}

async function checkRound(engine: Engine, seed: string): Promise<number> {
  const seeds = (count: number): string[] => Array.from({ length: count }, (_, index) => `${seed} ${index}`);
  const honest = honestLetter(seed);
  const hostile = [...seeds(HOSTILE_PER_ROUND - 1).map(hostileLetter), hostileFlowingLetter(seed)];
  const letters = [honest, ...hostile, ...seeds(IRREGULAR_PER_ROUND).map(irregularStyles)];
  const title = `in round ${seed}`;
  let failures = report(
    title,
    checkSameBytes([...letters.map(htmlMail), ...seeds(IRREGULAR_PER_ROUND).map(irregularMail)]),
  );
  failures += report(title, await checkHonest(engine, honest), honest);
  for (const letter of hostile) {
    const faults = await checkHostile(engine, letter);
    if (faults.length === 0) continue;
    failures += report(
      title,
      faults,
      await shrink(letter, async (html) => (await checkHostile(engine, html)).length > 0),
    );
  }
  return failures;
}

async function checkRegressions(engine: Engine): Promise<number> {
  const checks: [letters: string[], check: (letter: string) => Promise<string[]>][] = [
    [HONEST_REGRESSIONS, (letter) => checkHonest(engine, letter)],
    [FULL_SIZE_LETTERS, (letter) => checkHonest(engine, letter, { hasFullSize: true })],
    [HOSTILE_REGRESSIONS, (letter) => checkHostile(engine, letter)],
    [CLIPPING_LETTERS, (letter) => checkHostile(engine, letter, { isWarnedOf: false })],
    [HIDING_LETTERS, (letter) => checkHostile(engine, letter, { isWarnedOf: true })],
    [SLOW_LETTERS, (letter) => checkSlow(engine, letter)],
  ];
  let failures = report("with plain text", await checkColumns(engine));
  failures += report("on a border", await checkDarkBorder(engine));
  for (const [letters, check] of checks) {
    failures += report("again", checkSameBytes(letters.map(htmlMail)));
    for (const letter of letters) failures += report("again", await check(letter), letter);
  }
  return failures;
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
