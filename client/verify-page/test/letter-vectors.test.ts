// The letters that the gateway's filter must write too. UPDATE_VECTORS=1 rewrites them: read the difference.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";

import { SHEET_STYLE } from "../src/files/html/rules.ts";
import { type Rendering, renderForExhibit } from "./letters/views.ts";
import { file, ROOT } from "./support.ts";

const PATH = "client/mime/letter/vectors.json";

test("letters match the shared vectors", () => {
  const vectors = JSON.parse(file(PATH).toString()) as ({ name: string; mail: string } & Rendering)[];
  const found = vectors.map(({ name, mail }) => {
    const { letters, links } = renderForExhibit(mail);
    // Each letter has this style sheet twice.
    return { name, mail, letters: letters.map((letter) => letter.replaceAll(SHEET_STYLE, "")), links };
  });
  if (process.env.UPDATE_VECTORS) writeFileSync(ROOT + PATH, `${JSON.stringify(found, null, 2)}\n`);
  assert.ok(vectors.length > 0);
  assert.deepEqual(found, vectors);
});
