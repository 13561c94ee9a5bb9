// The built verify.html in Chromium, from file:// and offline. SCREENSHOTS names a directory for pictures of it.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { pathToFileURL } from "node:url";

import { type BrowserContextOptions, chromium, type Page } from "playwright-core";

import { digest, hex } from "../src/bytes.ts";
import { LIMITS } from "../src/files/html/rules.ts";
import { byteString } from "../src/protocol/cbor.ts";
import { parseTrust } from "../src/protocol/trust.ts";
import { SLOTS } from "../src/report.ts";
import { htmlMail, multipartMail } from "./letters/generator.ts";
import { BROWSER_SCRIPT, EXHIBIT_PAGE, recipientPage, renderForExhibit } from "./letters/views.ts";
import * as given from "./support.ts";

const { file, PDF, PEOPLE, PROOF, ROOT, TRUST, vector, VECTOR_TRUST } = given;
const BUILT = `${ROOT}client/verify-page/verify.html`;
const FLAGS = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update"];

const executablePath = execFileSync("sh", ["-c", 'command -v "${CHROMIUM:-chromium}"'], { encoding: "utf8" }).trim();
const browser = await chromium.launch({ executablePath, args: FLAGS });

async function withPage(
  options: BrowserContextOptions,
  use: (page: Page) => Promise<void>,
  path = BUILT,
): Promise<void> {
  const page = await browser.newPage({ offline: true, locale: "en", ...options });
  try {
    // Only a guard against a hang.
    page.setDefaultTimeout(300_000);
    const incidents: string[] = [];
    page.on("pageerror", (error) => incidents.push(error.message));
    page.on("console", (message) => incidents.push(message.text()));
    page.on("request", (request) => /^(file|blob):/.test(request.url()) || incidents.push(request.url()));
    await page.goto(pathToFileURL(path).href);
    await settled(page);
    await use(page);
    assert.deepEqual(incidents, []);
  } finally {
    await page.close();
  }
}

const settled = (page: Page): Promise<void> => page.locator("#result[aria-busy=false]").waitFor({ state: "attached" });

/** Sets the three inputs, and waits for the result. */
async function give(page: Page, files: given.Files, name?: string): Promise<void> {
  for (const slot of SLOTS) {
    const [buffer, remove] = [files[slot], page.locator(`#${slot} button`)];
    if (buffer)
      await page.setInputFiles(`#${slot} input`, { name: name ?? `${slot}.dat`, mimeType: "text/plain", buffer });
    else if (await remove.isVisible()) await remove.click();
  }
  await settled(page);
}

async function drop(page: Page, selector: string, ...contents: Buffer[]): Promise<void> {
  const dataTransfer = await page.evaluateHandle(
    (all) => {
      const transfer = new DataTransfer();
      for (const bytes of all) transfer.items.add(new File([new Uint8Array(bytes)], "dropped"));
      return transfer;
    },
    contents.map((bytes) => [...bytes]),
  );
  await page.dispatchEvent(selector, "drop", { dataTransfer });
  await settled(page);
}

/** Shows a mail as the exhibit does, in a page that has run `BROWSER_SCRIPT`. */
const showExhibit = (page: Page, mail: string): Promise<unknown> =>
  page.evaluate(`inBrowser.show(${JSON.stringify({ page: EXHIBIT_PAGE, mail })})`);

/** The banner's color class and heading. */
async function banner(page: Page): Promise<string> {
  const classes = (await page.getAttribute(".banner", "class")) ?? "";
  return `${classes.replace("banner ", "")}: ${await page.innerText(".banner h2")}`;
}

const row = (page: Page, label: string): Promise<string> => page.innerText(`#result dt:text-is("${label}") + dd`);

async function picture(page: Page, name: string): Promise<void> {
  const directory = process.env.SCREENSHOTS;
  if (directory) await page.screenshot({ path: join(directory, `${name.replace(/\W+/g, "-")}.png`), fullPage: true });
}

/** The text of the printout, in which a form feed ends each page. */
async function printed(page: Page, name: string): Promise<string> {
  const directory = process.env.SCREENSHOTS;
  const input = await page.pdf({ format: "A4", path: directory && join(directory, `${name}.pdf`) });
  return execFileSync("pdftotext", ["-layout", "-", "-"], { input, encoding: "utf8" }).replace(/ +/g, " ");
}

/**
 * Made by `fairpost proof --pdf --time-zone Europe/Zurich`. Its plain text is in Windows-1252. Its HTML
 * names another amount, and tries to run a script, load files and restyle the page.
 */
const TWO_VERSIONS = { trust: given.input("versions.trust"), evidence: given.input("versions.pdf") };

/** Made by `fairpost proof --pdf`. Its HTML has 120 clauses, and a table that is three times as wide as A4. */
const LONG_LETTER = { trust: given.input("clauses.trust"), evidence: given.input("clauses.pdf") };

const released = (name: string): given.Files => ({ trust: TRUST, evidence: file(`${PEOPLE}/proofs/${name}`) });

function ofVector(name: string): given.Files {
  const one = vector("proof", name);
  return { trust: VECTOR_TRUST, evidence: one.bytes("proof"), mail: one.optional("mail") };
}

describe("in Chromium", () => {
  after(() => browser.close());

  test("accepts the README's sample certificate", async () => {
    await withPage({}, async (page) => {
      const sample = "docs/evidence/sample";
      await give(page, { trust: file(`${sample}/cluster.trust`), evidence: file(`${sample}/certificate.pdf`) });
      assert.equal(await banner(page), "delivered: Delivered");
      assert.match(await printed(page, "sample"), /Delivered.*The sender's text.*Attachment 1 Kündigung\.txt/s);
      await picture(page, "sample");
    });
  });

  test("says every outcome in words and color", async () => {
    const misconduct = vector("misconduct", "two-verdicts").bytes("misconduct");
    const outcomes: Record<string, given.Files> = {
      "unchecked: A trust file is needed": { evidence: PDF },
      "delivered: Delivered": { trust: TRUST, evidence: PROOF, mail: given.SEALED_MAIL },
      "caution: Accepted; content not checked": { trust: TRUST, evidence: PROOF },
      "proved: Refused": released("e0-refused.proof"),
      "caution: Refused": released("gateway-refused.pdf"),
      "caution: Withdrawn": released("e1-withdrawn.pdf"),
      "caution: Not accepted in time": released("e0-expired.pdf"),
      "proved: Signed and time-stamped": released("e0-open-1.posting"),
      "caution: Fraud by the sender": ofVector("fraud-cmp2"),
      "invalid: The claim of fraud is false": ofVector("no-fraud-cmp2"),
      "unchecked: The sealed mail is needed": ofVector("fraud-unseen"),
      "invalid: The cluster's signature is not valid": ofVector("token-refused"),
      "unchecked: The sealed mail is not the one in the proof": ofVector("mail-other"),
      "caution: Misconduct by a server": { trust: VECTOR_TRUST, evidence: misconduct },
      "unchecked: The proof is from another cluster": { trust: given.FOREIGN_TRUST, evidence: PDF },
      "unchecked: The PDF is damaged, or its end is missing": { trust: TRUST, evidence: PDF.subarray(0, 30_000) },
    };
    await withPage({ viewport: { width: 800, height: 700 } }, async (page) => {
      await picture(page, "start");
      for (const [expected, files] of Object.entries(outcomes)) {
        await give(page, files);
        assert.equal(await banner(page), expected);
        const text = await page.innerText("#result");
        assert.equal(text.includes("The proof is valid"), !/^(invalid|unchecked)/.test(expected), expected);
        assert.equal(text.includes("withdraws a mail that it cannot deliver"), expected.endsWith("Withdrawn"));
        assert.doesNotMatch(text, /may have hidden words/);
        assert.equal(await page.locator("a[download]").count(), Number(expected.startsWith("delivered")), expected);
        assert.equal(await page.locator(".signed-mail").count(), Number(expected.startsWith("delivered")), expected);
        await picture(page, expected);
      }
    });
  });

  test("shows a dropped certificate, and offers the mail", async () => {
    await withPage({ timezoneId: "Asia/Tokyo" }, async (page) => {
      await drop(page, "h1", TRUST);
      assert.equal(await banner(page), "unchecked: This is a trust file");
      await drop(page, "#trust h2", TRUST);
      await drop(page, "h1", PDF, file(`${PEOPLE}/proofs/e0-refused.proof`));
      assert.equal(await banner(page), "unchecked: There is more than one");
      await drop(page, "h1", PROOF, PDF);
      assert.deepEqual([await row(page, "From"), await row(page, "To")], ["anna@example.org", "ben@example.net"]);
      assert.match(
        await row(page, "Accepted"),
        /^Saturday, 26 December 2026, 01:35:07 UTC\s.*Tokyo.*10:35:07 UTC\+09:00/,
      );
      assert.equal(await row(page, "Source of trust"), "Your trust file dropped");
      assert.match(await row(page, "Recipient identified by"), /could have signed.*any address.*SHA-256/s);
      const [download] = await Promise.all([page.waitForEvent("download"), page.click("a[download]")]);
      assert.deepEqual(readFileSync(await download.path()), given.ORIGINAL);
    });
  });

  test("shows an unanswered mail from a sealed certificate", async () => {
    const [trust, evidence] = [given.input("sealed.trust"), given.input("sealed.pdf")];
    await withPage({ viewport: { width: 800, height: 700 } }, async (page) => {
      await give(page, { trust, evidence });
      assert.equal(await banner(page), "proved: Not accepted in time");
      assert.match(await row(page, "Existed no later than"), /2026/);
      assert.equal(await row(page, "Subject"), "Kündigung <script>alert(1)</script> { $to }");
      assert.match(await page.innerText("#result ul"), /^that the mail was sent.*that the sealed mail would have/s);
      assert.match(await page.innerText(".banner + .note"), /sealed in the name of: \S.*not verified/s);
      assert.match(await page.innerText(".banner + .note"), /Not checked here: whether the seal has expired/);
      const [download] = await Promise.all([page.waitForEvent("download"), page.click("a[download]")]);
      assert.match(readFileSync(await download.path(), "latin1"), /^From: .*Your lease ends/s);
      assert.match(
        await printed(page, "unanswered"),
        /Not delivered · The sender's text · Plain text\s+Your lease ends/,
      );
      const [attachment] = await Promise.all([page.waitForEvent("download"), page.click("text=Save attachment 2")]);
      assert.match(attachment.suggestedFilename(), /^[ -~]+fdp\.exe$/);
      await picture(page, "unanswered");
      await page.click("nav [lang=it]");
      await give(page, { trust, evidence: given.binary(evidence.toString("latin1").replace("Fairpost", "Fairpast")) });
      assert.match(await page.innerText(".caution + .invalid h2"), /^Il PDF è stato modificato/);
      await picture(page, "broken-seal");
    });
  });

  test("warns of the broken seal around a changed letter", async () => {
    const [trust, evidence] = [given.input("sealed.trust"), given.input("sealed.pdf")];
    const changed = given.binary(evidence.toString("latin1").replace("Your lease ends", "Your lease runs"));
    await withPage({}, async (page) => {
      await give(page, { trust, evidence: changed });
      assert.equal(await page.locator(".banner.invalid h2").innerText(), "The PDF was changed after it was sealed");
      await picture(page, "changed-letter");
      await give(page, { trust: TRUST, evidence });
      assert.equal(await page.locator(".banner.invalid").count(), 0);
    });
  });

  test("shows one version, and saves the other and attachments", async () => {
    await withPage({ viewport: { width: 320, height: 640 } }, async (page) => {
      await give(page, TWO_VERSIONS);
      assert.match(await page.innerText(".signed-mail .warning"), /^The mail also has other versions.*older gateway/);
      assert.match(await page.innerText(".frame:has(.letter)"), /^The sender's text · HTML/);
      assert.match(await page.innerText(".sheet m-body"), /100 €/);
      assert.equal(await page.getByText("900 €").count(), 0);
      assert.match(
        await page.innerText(".signed-mail"),
        /cannot tell where the recipient read it.*other rows and columns/,
      );
      assert.match(await row(page, "Other version 1"), /^Not displayed on the recipient's page since/);
      const [other] = await Promise.all([page.waitForEvent("download"), page.click("text=Save version 1")]);
      assert.equal(other.suggestedFilename(), "Other version 1.txt");
      assert.match(readFileSync(await other.path(), "latin1"), /900 \x80/);
      assert.match(await page.innerText(".omission"), /^Not shown · Attachment 2: winmail.dat.*TNEF/s);
      assert.match(await page.innerText("#result ul"), /another program or an older gateway may have hidden words/);
      assert.equal(await page.locator(":is(.frame > tbody > tr > td, bdi):not([translate=no])").count(), 0);
      assert.equal(await page.locator(".letter :is(script, link, iframe, form, img:not([x-missing]))").count(), 0);
      assert.ok(await page.isVisible(".banner"));
      assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 320);
      for (const number of [1, 2]) {
        const [saved] = await Promise.all([
          page.waitForEvent("download"),
          page.click(`text=Save attachment ${number}`),
        ]);
        const listed = await row(page, `Attachment ${number}`);
        assert.ok(listed.startsWith(saved.suggestedFilename()), listed);
        assert.ok(listed.includes(hex(digest(readFileSync(await saved.path())))), listed);
      }
      await picture(page, "versions-phone");
    });
  });

  test("lists embedded pictures, and enclosed mails by subject", async () => {
    // Made by `fairpost proof --pdf`. Its HTML has a quotation and a `data:` picture. A mail is forwarded inline.
    await withPage({}, async (page) => {
      await give(page, { trust: given.input("enclosed.trust"), evidence: given.input("enclosed.pdf") });
      assert.match(await page.innerText(".sheet blockquote"), /^A reduction/);
      assert.equal(await page.locator(".sheet img[src^='data:image/png']").count(), 1);
      assert.match(await row(page, "Attachment 1"), /^Subject: My notice/);
      for (const [label, name, start] of [
        ["Save attachment 1", "My notice.eml", "From:"],
        ["Save image 1", "Image 1.png", "\x89PNG"],
      ] as const) {
        const [saved] = await Promise.all([page.waitForEvent("download"), page.click(`text=${label}`)]);
        assert.equal(saved.suggestedFilename(), name);
        assert.ok(readFileSync(await saved.path(), "latin1").startsWith(start));
      }
    });
  });

  test("ignores a read that a newer choice overtakes", async () => {
    await withPage({}, async (page) => {
      await give(page, { trust: TRUST });
      await page.evaluate(`{
        const [read, post] = [Blob.prototype.arrayBuffer, Worker.prototype.postMessage];
        File.prototype.arrayBuffer = function () {
          if (this.name !== "slow") return read.call(this);
          return new Promise((resolve) => (window.finishRead = () => resolve(new ArrayBuffer(9))));
        };
        window.checks = 0;
        Worker.prototype.postMessage = function (...all) { checks++; post.apply(this, all); };
      }`);
      await page.setInputFiles("#evidence input", { name: "slow", mimeType: "text/plain", buffer: PROOF });
      await page.waitForFunction(() => "finishRead" in window);
      await page.setInputFiles("#evidence input", { name: "fast", mimeType: "text/plain", buffer: PDF });
      await settled(page);
      assert.equal(await page.evaluate("finishRead(), new Promise((resolve) => setTimeout(() => resolve(checks)))"), 1);
      assert.equal(await banner(page), "caution: Delivered");
    });
  });

  test("warns of irregular mail; limits names", async () => {
    // A withdrawn mail with its opening. It has two subjects, a very long file name, and a line of 5,000 letters.
    const files = { trust: given.input("irregular.trust"), evidence: given.input("irregular.pdf") };
    await withPage({}, async (page) => {
      await give(page, files);
      assert.match(await page.innerText(".signed-mail"), /may have seen other text.*may list other attachments/s);
      assert.match(await row(page, "Attachment 1"), /^.{400} \[…\]/);
      assert.match(await page.innerText(".sheet m-body"), /^\u0628{5000}$/m);
      // No screen can show that line.
      assert.equal(await page.getByText("may not have seen them").count(), 1);
      await give(page, TWO_VERSIONS);
      assert.doesNotMatch(await page.innerText("#result"), /irregular|Lake Street|\[…\]/);
    });
  });

  test("divides long text into blocks, whatever its styles", async () => {
    const text = "a\u0628".repeat(500);
    const undivided = `<div>${`<p>${text}`.repeat(LIMITS.undividedCharacters / text.length)}</div>`;
    const mails = [
      `Subject: ${text.repeat(20)}\r\n\r\n`,
      ...["", "\n", "\n".repeat(20)].map((gap) => `\r\n${(text + gap).repeat(20)}`),
      ...[
        text,
        `${text}<br>`,
        `<b>${text}`,
        ...["inline", "contents"].map((display) => `<p style=display:${display}>${text}</p>`),
      ].map((html) => htmlMail(`${undivided}<span>${html.repeat(20)}`)),
      htmlMail(undivided + `${text}<i hidden>${text.repeat(7)}</i><table hidden><td>${text}</table>`.repeat(20)),
    ];
    const page = await browser.newPage({ offline: true });
    await page.evaluate(BROWSER_SCRIPT);
    for (const mail of mails) {
      await showExhibit(page, mail);
      const length = await page.evaluate<number>("inBrowser.longestBlock()");
      assert.ok(length >= text.length && length < 7000, `${length}: ${mail.replaceAll(text, "TEXT")}`);
    }
    await page.close();
  });

  test("a letter's styles reach neither the page nor another part", async () => {
    const page = await browser.newPage({ offline: true });
    await page.evaluate(BROWSER_SCRIPT);
    const textWith = async (style: string): Promise<string> => {
      const mail = multipartMail("mixed", htmlMail(`<style>${style}</style><p hidden>first`), htmlMail("<p>second"));
      await showExhibit(page, mail);
      return (await page.innerText("body")) + (await page.locator(".sheet m-body").last().innerText());
    };
    const unstyled = await textWith("");
    assert.match(unstyled, /second/);
    for (const selector of ["*", "p", "a,table", ".x{}}th", "> *", "+ *", "p) , th", ":root", ":host", "html body h3"])
      assert.equal(await textWith(`${selector}{display:none}`), unstyled, selector);
    await page.close();
  });

  test("a browser without shadow roots hides no word, and joins none", async () => {
    const page = await browser.newPage({ offline: true });
    const html = "<style>b{margin:1em}</style><p hidden>one</p><table><td>2<td><b>3</b><b>4.00</b></table>&lt;i>";
    const source = recipientPage(renderForExhibit(htmlMail(html)).letters.join(""));
    await page.setContent(source.replaceAll("shadowrootmode", "unknown"));
    assert.deepEqual((await page.innerText(".letter")).split(/\n+/), ["one", "2 3 4.00", "<i>"]);
    await page.close();
  });

  test("takes out a text that lies outside the sheet, and warns", async () => {
    const page = await browser.newPage({ offline: true });
    await page.evaluate(BROWSER_SCRIPT);
    for (const [left, isShown] of [
      [99, true],
      [-5000, false],
    ] as const) {
      await showExhibit(page, htmlMail(`<p>Pay<p style="position:absolute;left:${left}px">Waiver`));
      assert.equal(await page.locator(".sheet x-t").last().isVisible(), isShown);
      assert.equal(await page.getByText("may not have seen them").count(), Number(!isShown));
    }
    await page.close();
  });

  test("draws no list label outside the frame, where a phone would cut it off", async () => {
    const page = await browser.newPage({ offline: true, viewport: { width: 700, height: 300 } });
    const leftMargin = async (html: string): Promise<Buffer> => {
      await page.setContent(recipientPage(renderForExhibit(htmlMail(html)).letters.join("")));
      return page.screenshot({ clip: { x: 0, y: 70, width: 27, height: 60 } });
    };
    const blank = await leftMargin("<p>text");
    // The label of item 9874 is "not".
    for (const html of [
      "<ol type=a start=9874 style=float:left><li>due",
      "<ol type=I><li value=3887 type=disc><li>due",
      "<p><li type=1>due",
    ])
      assert.ok((await leftMargin(html)).equals(blank), html);
    await page.close();
  });

  test("each printed page attributes the sender's words", async () => {
    await withPage({ timezoneId: "Europe/Zurich", colorScheme: "dark" }, async (page) => {
      await give(page, LONG_LETTER);
      assert.equal(await page.getByText("may not have seen them").count(), 0);
      await page.evaluate(`void (window.print = () => document.body.classList.add("printing"))`);
      await page.click("text=Print as an exhibit");
      assert.equal(await page.getAttribute("body", "class"), "printing");
      const text = await printed(page, "clauses");
      const sheets = text.split("\f").slice(0, -1);
      assert.ok(sheets.length >= 4);
      assert.match(sheets[0] ?? "", /not itself proof.*Delivered.*has no seal.*Deadline.*What it does not prove/s);
      assert.equal(new Set(text.match(/Clause \d+\./g)).size, 120);
      assert.equal(new Set(text.match(/Column\d+End/g)).size, 18);
      assert.match(text, /Attachment 1 .*\s+SHA-256\s+[0-9a-f]{64}/);
      assert.doesNotMatch(text, /Choose|Save attachment|Print as/);
      const footer = `Mail number ${await row(page, "Mail number")}`;
      for (const [index, sheet] of sheets.entries()) {
        assert.ok(sheet.replaceAll(" / ", "/").includes(`${footer} ${index + 1}/${sheets.length}`), sheet);
        if (sheet.includes("Clause")) assert.match(sheet.split("Clause")[0] ?? "", /The sender's text · HTML/);
      }
    });
  });

  test("writes number and deadline as certificates do", async () => {
    const pdf = execFileSync("pdftotext", ["-layout", "-", "-"], { input: TWO_VERSIONS.evidence, encoding: "utf8" });
    assert.match(pdf, /Deadline +Tuesday, 5 January 2027, 24:00/);
    await withPage({ timezoneId: "Europe/Zurich", locale: "es-MX" }, async (page) => {
      await give(page, TWO_VERSIONS);
      assert.equal(await banner(page), "caution: Entregado");
      for (const language of ["en", "de", "fr", "it", "es"]) {
        const fluent = file(`client/src/evidence/delivery_certificate/texts/${language}.ftl`).toString();
        const term = (id: string): string => new RegExp(`^certificate-${id} = (.*)`, "m").exec(fluent)?.[1] ?? id;
        const date = {
          weekday: term("weekdays").split(" ")[1],
          day: 5,
          month: term("months").split(" ")[0],
          year: 2027,
        };
        const at = (time: string, zone: string): string =>
          term("moment").replace(/\{ \$(\w+) \}/g, (_, key: keyof typeof date) => String({ ...date, time, zone }[key]));
        await page.click(`nav [lang=${language}]`);
        assert.equal(await row(page, term("number")), /Mail number +(\w+)/.exec(pdf)?.[1]);
        assert.equal(
          await row(page, term("deadline")),
          `${at("23:00:00", "UTC")}\n(Europe/Zurich: ${at("24:00", "UTC+01:00")})`,
        );
        assert.equal(await page.innerText(".signed-mail h3"), term("content"));
      }
    });
  });

  test("shows a posted letter only while it verifies", async () => {
    const [trust, evidence] = [given.input("posted.trust"), given.input("posted.pdf")];
    const edited = given.binary(evidence.toString("latin1").replace("lease ends", "lease goes"));
    await withPage({}, async (page) => {
      await give(page, { trust, evidence });
      assert.match(await page.innerText(".signed-mail"), /Delivery not proved · The sender's text.*Your lease ends/s);
      for (const files of [{ evidence }, { trust: TRUST, evidence }, { trust, evidence: edited }]) {
        await give(page, files);
        assert.doesNotMatch((await page.textContent("main")) ?? "", /Your lease|Kündigung|notice\.pdf/);
      }
    });
  });

  test("offers the sealed revision of a countersigned PDF", async () => {
    const evidence = given.input("seals/countersigned.pdf");
    await withPage({ viewport: { width: 800, height: 700 } }, async (page) => {
      await give(page, { trust: given.input("seals/cluster.trust"), evidence });
      assert.match(await page.innerText(".caution + .caution"), /version is intact.*does not cover later additions/is);
      assert.match(await page.innerText(".caution + .caution"), /Not checked here: .* any renewals/);
      const [download] = await Promise.all([page.waitForEvent("download"), page.click(".banner a[download]")]);
      assert.ok(readFileSync(await download.path()).equals(evidence.subarray(0, 104_811)));
      await picture(page, "countersigned");
    });
  });

  test("edited pages are never green", async () => {
    await withPage({ viewport: { width: 800, height: 700 } }, async (page) => {
      await give(page, { trust: given.input("court.trust"), evidence: given.input("edited.pdf") });
      assert.match(await page.innerText(".caution + .invalid"), /not authenticated.*has no seal/s);
      assert.match(await row(page, "Attachment 1"), /^invoice.pdf \([\d,]+ bytes\)\s+SHA-256 [0-9a-f]{64}\s/);
      await picture(page, "edited");
    });
  });

  test("names only a confirmer that counts", async () => {
    await withPage({ viewport: { width: 800, height: 700 } }, async (page) => {
      for (const one of given
        .vectors("reliance", "client/tests")
        .filter(({ name }) => /^(accepted|customer)$/.test(name))) {
        await give(page, { trust: given.armored(one.bytes("trust")), evidence: one.bytes("proof") });
        assert.equal((await page.innerText(".banner")).includes("Confirmed by: Second Post"), one.fields.confirmed);
        await picture(page, one.name);
      }
    });
  });

  test("markup stays text, on a German phone", async () => {
    // Made by `fairpost proof --pdf` on a cluster whose name, like the mail's subject, has markup and an override.
    const [trust, evidence] = ["trust", "pdf"].map((type) => file(`client/verify-page/test/inputs/markup.${type}`));
    const phone = { viewport: { width: 320, height: 640 }, isMobile: true, hasTouch: true };
    await withPage({ ...phone, locale: "de-AT", colorScheme: "dark" }, async (page) => {
      await give(page, { trust, evidence }, "<i>\u202efdp.exe");
      assert.equal(await banner(page), "caution: Zugestellt");
      assert.equal(await row(page, "Betreff"), "<script>alert(1)</script> <b>Notice</b> [U+202E]fdp.exe[U+000A]");
      assert.equal(await row(page, "Datei"), "<i>[U+202E]fdp.exe");
      assert.match(await page.innerText("#trusted"), /<img src=x onerror=alert\(1\)>\[U\+202E\]tsurt/);
      assert.equal(await page.locator("main :is(script, img, b, i)").count(), 0);
      assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 320);
      await picture(page, "phone");
      await page.click("nav [lang=en]");
      assert.deepEqual([await banner(page), await page.getAttribute("html", "lang")], ["caution: Delivered", "en"]);
    });
  });

  test("names a provider's trust as the provider's", async () => {
    const directory = mkdtempSync(join(tmpdir(), "verify-page-"));
    const path = join(directory, "verify.html");
    writeFileSync(path, readFileSync(BUILT, "utf8").replace("<!--provider-trust-->", TRUST.toString()));
    const use = async (page: Page): Promise<void> => {
      assert.match(await page.innerText("#trusted"), /released-2a01ecd.*The provider.*a trust file of your own/s);
      await give(page, { evidence: PDF });
      assert.equal(await banner(page), "caution: Delivered");
      assert.match(await row(page, "Source of trust"), /^The provider/);
      await picture(page, "provider");
    };
    await withPage({}, use, path).finally(() => {
      rmSync(directory, { recursive: true });
    });
  });

  test("the policy forbids connections and other scripts", async () => {
    await withPage({}, async (page) => {
      page.removeAllListeners("console");
      const violated = (attempt: string): Promise<string> =>
        page.evaluate(`new Promise((resolve) => {
        addEventListener("securitypolicyviolation", (event) => resolve(event.effectiveDirective), { once: true });
        window.allowed = () => resolve("allowed");
        ${attempt};
      })`);
      assert.equal(await violated(`fetch("data:,").then(allowed, () => {})`), "connect-src");
      const script = `document.body.append(Object.assign(document.createElement("script"), { text: "allowed()" }))`;
      assert.equal(await violated(script), "script-src-elem");
    });
  });

  test("the browser checks RSA signatures of CAs", async () => {
    // No vector has a cluster with an RSA CA. With one put into a genesis, reading gets as far as the genesis's token.
    const bytes = vector("trust", "genesis").bytes("trust");
    const genesis = vector("genesis", "four").bytes("genesis");
    const replace = (whole: Buffer, old: Uint8Array, by: Uint8Array): Buffer => {
      const [before, after] = [old, by].map((part) => Buffer.from(byteString(part)).toString("latin1"));
      return given.binary(whole.toString("latin1").replace(before ?? "", () => after ?? ""));
    };
    const [anchor] = (await parseTrust(bytes)).genesis.anchors;
    assert.ok(anchor);
    const rsa = vector("chain/anchors_2", "pss-sha256").bytes("certificate");
    const forged = Buffer.from(rsa.map((byte, at) => (at === rsa.length - 1 ? byte ^ 1 : byte)));
    await withPage({}, async (page) => {
      for (const [ca, problem] of [
        [rsa, /^the token/],
        [forged, /not signed by its issuer/],
      ] as const) {
        await give(page, { trust: given.armored(replace(bytes, genesis, replace(genesis, anchor.der, ca))) });
        assert.match((await page.textContent("#result details code")) ?? "", problem);
      }
    });
  });
});
