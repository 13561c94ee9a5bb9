// Builds verify.html. With --check it writes nothing, and fails if the committed file is not what the sources build.

import { createHash } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { buildSync } from "esbuild";

process.chdir(fileURLToPath(new URL(".", import.meta.url)));
const read = (path: string): string => readFileSync(path, "utf8");
const libraries = new Set<string>();

/** Not minified, so that an expert witness can read what runs. */
function bundle(entry: string): string {
  const { outputFiles, metafile } = buildSync({
    entryPoints: [entry],
    absWorkingDir: process.cwd(),
    bundle: true,
    target: "es2022",
    legalComments: "none",
    metafile: true,
    write: false,
  });
  for (const input of Object.keys(metafile.inputs)) {
    const library = /^node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(input)?.[1];
    if (library) libraries.add(library);
  }
  const code = outputFiles.map(({ text }) => text).join("");
  if (/<\/script|<!--|\r/i.test(code)) throw new Error(`${entry} cannot stand in a script element as it is`);
  return `\n${code}`;
}

function licenses(): string {
  const copyright = read("../../ops/packaging/debian/copyright");
  const notices = [...libraries].sort().map((name) => {
    const { version } = JSON.parse(read(`node_modules/${name}/package.json`)) as { version: string };
    const license = read(`node_modules/${name}/LICENSE`).replaceAll("\r", "").trim();
    const holders = [...license.matchAll(/^Copyright \(c\) (.+)$/gm)].map(([, holder]) => holder ?? "");
    const missing = [name, ...holders].find((text) => !copyright.includes(text));
    if (missing) throw new Error(`ops/packaging/debian/copyright does not name ${missing}`);
    return `${name} ${version}\n\n${license}`;
  });
  const all = [`Fairpost: MIT or Apache-2.0, at your option\n\n${read("../../LICENSE-MIT").trim()}`, ...notices];
  return all.join("\n\n\n").replaceAll("&", "&amp;").replaceAll("<", "&lt;");
}

const hash = (text: string): string => `'sha256-${createHash("sha256").update(text).digest("base64")}'`;

const [main, worker] = [bundle("src/page/main.ts"), bundle("src/worker.ts")];
const style = `\n${read("src/page/style.css")}${read("../mime/letter/letter.css")}`;
// The worker inherits the policy, so neither can open a connection. Inline styles and images are the letter's.
const policy = [
  "default-src 'none'",
  `script-src ${hash(main)}`,
  "style-src 'unsafe-inline'",
  "worker-src blob:",
  "img-src data:",
  "base-uri 'none'",
  "form-action 'none'",
].join("; ");
const parts: Record<string, string> = { main, worker, style, policy, licenses: licenses() };
const page = read("src/page/template.html").replace(/\{\{(\w+)\}\}/g, (whole, name: string) => parts[name] ?? whole);

if (!process.argv.includes("--check")) {
  writeFileSync("verify.html", page);
} else if (read("verify.html") !== page) {
  console.error("verify.html is not what its sources build: run `npm run build` in client/verify-page");
  process.exitCode = 1;
}
