import type { Texts } from "./texts.ts";

const WHO = "which person answered, or who held the signing key: a CA certifies only an address.";
const SENT = "that the mail was sent, or that it arrived.";
const UNSEEN = "what the mail says.";
const AGAIN = "Ask for the file again, and choose it exactly as it arrived.";
const NOTHING = "The proof was altered or forged, and proves nothing.";
const ATTACHMENT = "Open it in your mail program, save the attachment, and choose that.";

export const ENGLISH: Texts = {
  locale: "en-GB",
  moment: (weekday, date, clock) => `${weekday}, ${date}, ${clock}`,
  timeZones: "UTC is universal time. A certificate may state the same moments in another time zone.",
  fixed: {
    title: "Verify a certified e-mail",
    intro:
      "This page checks a Fairpost delivery certificate or proof on your device. It uploads nothing and works offline.",
    summaryOnly:
      "The visible page of a PDF certificate is only a summary, and anybody could print one. " +
      "What counts is the proof inside the file, which is checked here.",
    limits: "Size limits: PDF 96 MiB, saved mail 160 MiB, proof 9 MiB, trust file 12 MiB.",
    drop: "or drop it here",
    printTitle: "Verification of a certified e-mail",
    printNote:
      "Printed from the Fairpost verification page. A printout is not itself proof: anybody can repeat the check " +
      "with the same files. “PDF” below means the file that was checked.",
    trustTitle: "1. Which servers you trust",
    trustHelp:
      "A trust file (cluster.trust) identifies the cluster, the group of servers that decides on deliveries. " +
      "Get it from their operators, not from whoever gave you the certificate.",
    evidenceTitle: "2. The certificate or proof",
    evidenceHelp:
      "A PDF certificate, a proof file, or the saved e-mail that has one attached. Choose all files about the " +
      "mail at once, such as certificate.pdf and discloses-letter_posting.pdf.",
    mailTitle: "3. The sealed mail or its opening (optional)",
    mailHelp: "Needed only to check the content, if the certificate or proof does not include the mail.",
  },
  choose: {
    trust: "Choose trust file",
    evidence: "Choose certificate or proof",
    mail: "Choose sealed mail or opening",
  },
  remove: (name) => `Remove ${name}`,
  working: "Checking…",
  trust: {
    none: "No cluster is trusted yet.",
    user: (file) => `Your trust file ${file}`,
    provider: (host) =>
      host ? `The provider that serves this page, ${host}` : "The provider from which this copy of the page was saved",
    providerAdvice: "To avoid relying on this provider, choose a trust file of your own.",
  },
  status: { valid: "The proof is valid", invalid: "The proof is not valid", unchecked: "Not verified" },
  outcomes: {
    released: {
      heading: "Delivered",
      sentence: (from, to) =>
        `${to} accepted this mail from ${from} before the deadline, according to a receipt signed in the recipient's ` +
        "name.",
      time: "Accepted",
      notProved: ["that anybody read the mail, or agrees with it;", WHO],
    },
    refused: {
      heading: "Refused",
      sentence: (from, to) =>
        `${to} declined this mail from ${from}, according to a refusal signed in the recipient's name. The cluster ` +
        "will not release its key.",
      time: "Refused",
      notProved: ["that the recipient knew what the mail says;", WHO],
    },
    withdrawn: {
      heading: "Withdrawn",
      sentence: (from, to) =>
        `This mail from ${from} to ${to} was withdrawn with the sender's key before it was accepted. ` +
        "A provider also withdraws a mail that it cannot deliver: see the certificate.",
      time: "Withdrawn",
      notProved: ["why it was withdrawn;", SENT],
    },
    expired: {
      heading: "Not accepted in time",
      sentence: (from, to) => `No acceptance of this mail from ${from} to ${to} was recorded before the deadline.`,
      time: "Expiry recorded",
      notProved: [SENT],
    },
    fraud: {
      heading: "Fraud by the sender",
      sentence: (from, to) =>
        `${to} accepted this mail in time, but ${from} had sealed something other than it signed.`,
      time: "Accepted",
      notProved: ["that any content reached the recipient;", "whether the sender did this on purpose."],
    },
    posting: {
      heading: "Signed and time-stamped",
      sentence: (from, to) =>
        `This signed mail from ${from} to ${to} existed at the time below. That does not prove that it was sent.`,
      time: "Existed no later than",
      notProved: [SENT, UNSEEN],
    },
  },
  notProved: {
    html:
      "that the recipient was shown every word: the mail has HTML, in which another program or an older gateway" +
      " may have hidden words.",
    owners: "that the servers and CAs have different owners.",
    content: UNSEEN,
    opened: "that the sealed mail would have opened to this content.",
  },
  methods: {
    "email-code": "a code sent to the same mailbox",
    passphrase: "a passphrase from the sender",
    "sms-code": "a code sent by SMS",
    "openid-connect": "a login with OpenID Connect",
    program: "an API key: a program answered, not a person",
  },
  accepted: "Accepted; content not checked",
  content: {
    shown: "Checked: the mail opens to exactly what the sender signed.",
    committed: "Checked with the opening: this is exactly the mail that the sender signed.",
    absent: "Not checked. Choose the sealed mail in step 3 to see what was delivered.",
    locked: "Not checked: this proof does not open the mail. Either party can supply one that does.",
    shut:
      "Not shown. To see what the sender signed, choose discloses-letter_posting.pdf or " +
      "discloses-letter_message.opening in step 3.",
    fraud: "The sealed mail does not open to what the sender signed.",
    posted: "The sealed mail is the one that was time-stamped. A proof of posting does not open it.",
    postedUnseen: "A proof of posting does not show the content.",
  },
  misconduct: {
    heading: "Misconduct by a server",
    one: "This server signed two statements that contradict each other. An honest server never does that.",
    several: (least) =>
      `At least ${least} servers signed two different verdicts on one mail. The proof does not name them.`,
    notProved: ["that any mail was delivered."],
  },
  labels: {
    from: "From",
    to: "To",
    number: "Mail number",
    cc: "Cc",
    date: "Date",
    subject: "Subject",
    content: "Content",
    deadline: "Deadline",
    sealed: "Sealed, by the sender's clock",
    senderCa: "Sender identified by",
    recipientCa: "Recipient identified by",
    method: "Authenticated, says the recipient's CA, by",
    verifiedName: "Name, says that CA",
    servers: "Signed by",
    cluster: "Trusted cluster",
    clusterId: "Cluster ID",
    trustSource: "Source of trust",
    exchange: "Exchange ID",
    size: "Size of the mail",
    sha256: "SHA-256 of the mail",
    culprit: "Server",
    about: "Both are about",
    first: "One statement",
    second: "The other",
    file: "File",
    claimedCluster: "The proof names cluster",
    basis: "What this rests on",
    notProved: "What it does not prove",
    details: "Technical details",
    print: "Print as an exhibit",
    download: "Save the mail (.eml)",
  },
  nobody: "nobody: this proof has no signature of the recipient",
  servers: (signed, all) => `${signed} of ${all} servers:`,
  bytes: (count) => `${count} bytes`,
  noSubject: "none, or more than one",
  attachments: {
    label: "Attachment",
    none: "none",
    unnamed: "without a name",
    heading: "Attachments",
    ambiguous:
      "Because the mail's format is irregular, the PDF and the command “fairpost verify” may list other " +
      "attachments. That alone does not mean that anything was altered.",
    save: (number) => `Save attachment ${number}`,
  },
  pictures: { label: "Image", unnamed: "embedded in the text", save: (number) => `Save image ${number}` },
  letter: {
    heading: "The mail that the sender signed",
    undelivered: "Not delivered",
    unproved: "Delivery not proved",
    signedOnly: "The proof shows that the sender signed this content, not that the recipient received it.",
    framed: "The framed texts are the sender's own words, not findings of this page.",
    unreadable:
      "The mail has too many parts or too long a header, so neither its text nor its attachments are shown. Save " +
      "the mail, and open it in a mail program.",
    ambiguous:
      "This mail's format is irregular, so the recipient may have seen other text or other attachments. If its " +
      "content is disputed, have an expert examine the saved mail.",
    versions:
      "The mail also has other versions of its text, which can differ. They are listed with the files below. Since " +
      "Fairpost 0.9.0, they are not displayed to the recipient. An older gateway or a mail program may have " +
      "displayed them.",
    links: "Links in the text lead to:",
    gap: "empty lines",
    incomplete: "Some parts are only named below. To see them, save the mail and open it in a mail program.",
    illegible:
      "Some words of the next text lie outside its sheet, are cut off, or cover each other. The recipient may not " +
      "have seen them. Texts that lie wholly outside the sheet are left out here too.",
    header: "Header, as the sender wrote it",
    text: "The sender's text",
    plain: "Plain text",
    noText: "No text.",
    omitted: "Not shown",
    end: "End of the sender's text.",
  },
  omissions: {
    tnef: "An Outlook package (TNEF), which can contain other text and files.",
    rtf: "A formatted text (RTF).",
    smime: "A signed or encrypted package (S/MIME), which can contain other text and files.",
    encrypted: "Encrypted content.",
    calendar: "A calendar entry, which has a text of its own.",
    message: "An enclosed message, which can contain other text and files.",
    picture: "A picture, which can contain text.",
    other: "A file that this page does not display.",
    encoding: "Its encoding is damaged or not supported. It is saved without being decoded.",
    binary: "Data that this page cannot read as text.",
    tooLong: "A text that is too long or too complex for this page.",
  },
  remarks: {
    html:
      "The next text is HTML, filtered as the recipient's page has filtered it since Fairpost 0.10.0. This page " +
      "cannot tell where the recipient read it. An older gateway or a mail program may have shown other words, or " +
      "put figures in other rows and columns. A sender can also hide words from one kind of browser. If that is " +
      "disputed, open this page on the recipient's kind of device.",
    columns:
      "A mail program or a gateway before Fairpost 0.10.0 may have shown the next text in a font in which " +
      "its columns do not line up.",
    charset: "The character set of the next text is uncertain. The recipient may have seen other characters.",
    direction:
      "The next text has invisible characters, shown as [U+…], that can reverse the order of letters and digits.",
    encodedBlock:
      "The next text seems to contain an encoded file (uuencode or PGP), from the line with “begin”. It is not " +
      "decoded here. The recipient may have seen a file instead of those lines.",
    file: "A mail program may offer the next text only as a file, or leave it out.",
    long: "The mail is very long. The recipient may have had to download it to see all of the next text.",
    stray: "The next text stands outside the mail's parts. A mail program normally does not show it.",
  },
  alternatives: {
    label: "Other version",
    unnamed: "Not displayed on the recipient's page since Fairpost 0.9.0",
    save: (number) => `Save version ${number}`,
  },
  seal: {
    unauthenticated: "The visible pages are not authenticated",
    none: "The PDF has no seal",
    unsupported: "The PDF's seal cannot be checked here",
    broken: "The PDF was changed after it was sealed",
    advice: "Anybody could have edited its pages. Rely only on what is shown here, which comes from the proof inside.",
    intact: "The PDF's pages are unchanged since they were sealed in the name of:",
    askForOriginal: "Do not rely on its pages or on the files inside it. Ask for the original certificate.",
    revisionIntact: "The sealed version is intact",
    amended: "The seal does not cover later additions",
    additions:
      "Something was added to the PDF after it was sealed, such as a signature, a time stamp or a comment. " +
      "This may change what its pages show. The result here comes from the sealed version, which was " +
      "sealed in the name of:",
    save: "Save the sealed version",
    unverified:
      "This name is not verified: anybody can make a seal in any name. Check the seal in a PDF reader. If the " +
      "pages differ from what is shown here, rely on this result.",
    age:
      "Not checked here: whether the seal has expired or was revoked, its time stamp, and any renewals. The command " +
      "“fairpost verify” shows until when the seal can be validated. The proof does not expire with the seal.",
  },
  reliance: {
    heading: "The certificate authorities (CAs) that this proof relies on",
    couldSign: (address) => `Its operator could have signed in the name of ${address}.`,
    any: "It may certify any address.",
    operator: (id) => `It names ${id} as its operator.`,
    only: (domains) => `It may certify only ${domains}.`,
    caution: "Caution",
    bypassed: (domain) => `The cluster has a CA specifically for ${domain}, which was not used.`,
    same: "One CA identified both parties. Its operator could have made this proof alone.",
    confirmer: "Confirmed by",
    confirmed: "This second provider states that it checked the recipient's mailbox and got the same answer on",
    revocation: "Whether its certificate was revoked is not checked.",
    unconfirmed: "No second provider has confirmed this.",
    invalid: "The proof contains a confirmation that does not count:",
  },
  causes: {
    trust: ["The deciding servers are unknown", `The proof does not say who the cluster's members were. ${NOTHING}`],
    nro: [
      "The sender's signature is not valid",
      `The sender's signature, certificate or terms fail the check. ${NOTHING}`,
    ],
    evidence: ["The receipt, refusal or withdrawal is not valid", NOTHING],
    votes: [
      "The servers' votes are not valid",
      `They do not show that enough servers recorded this verdict. ${NOTHING}`,
    ],
    token: ["The cluster's signature is not valid", `The cluster did not sign this verdict on this mail. ${NOTHING}`],
    opening: [
      "The sealed mail does not fit the proof",
      `One of the two is damaged, or they do not belong together. ${AGAIN}`,
    ],
    commitment: ["The opening does not fit the proof", "It belongs to another mail, or it was altered or cut short."],
    otherPosting: ["The certificate's proof of posting is not valid", `It is damaged, or about another mail. ${AGAIN}`],
    damagedProof: [
      "The proof is damaged",
      `It is incomplete, was altered, or was converted like a text file. ${AGAIN}`,
    ],
    otherCluster: [
      "The proof is from another cluster",
      "You do not trust the servers that it names, and anybody can set up servers. " +
        "If you have reason to trust them, get their trust file from their operators.",
    ],
    noTrust: [
      "A trust file is needed",
      "Choose one in step 1. The proof names its own cluster, but that is not enough: a forger could name one, too.",
    ],
    otherMail: ["The sealed mail is not the one in the proof", "It is another mail, or it was altered or cut short."],
    garbage: [
      "The mail does not open to what the sender signed",
      "The sender sealed something else, so this is no proof of delivery.",
    ],
    noFraud: ["The claim of fraud is false", "The mail opens to exactly what the sender signed."],
    fraudUnseen: [
      "The sealed mail is needed",
      "This file claims fraud by the sender. Choose the sealed mail in step 3.",
    ],
    posting: ["The servers' confirmations are not valid", NOTHING],
    misconduct: ["No misconduct is proved", "The statements are not genuine, or do not contradict each other."],
    empty: ["The file is empty", AGAIN],
    unreadable: ["The file cannot be read", "It may be a folder, or was moved or changed. Choose it again."],
    tooLarge: [
      "The file is too large",
      "The limits are at the foot of this page. If it is a mail, save the attachment alone.",
    ],
    tooComplex: [
      "The file takes too much work to read",
      `It has far more parts or compressed data than a certificate. ${AGAIN}`,
    ],
    several: [
      "There is more than one",
      "Several different files were given, or are inside this one. Choose the one that is meant.",
    ],
    noProof: [
      "No certificate or proof was found",
      "Choose the PDF certificate, the proof file, or the e-mail that has one attached.",
    ],
    proofAsText: [
      "The proof was converted to text",
      `A proof is a binary file, and this one was saved or encoded as text. ${AGAIN}`,
    ],
    isTrust: ["This is a trust file", "It belongs in step 1, and only if it comes from a source that you trust."],
    isSealed: ["This is a sealed mail", "It belongs in step 3. Step 2 takes the certificate or proof."],
    isOpening: ["This is the opening of a mail", "It belongs in step 3. Step 2 takes the certificate or proof."],
    noSealed: [
      "No sealed mail was found",
      "Choose the certified e-mail as it arrived, its attachment message.fairpost, or the opening.",
    ],
    notTrust: ["This is not a trust file", "A trust file is a text with the line BEGIN FAIRPOST CLUSTER TRUST."],
    damagedTrust: ["The trust file is damaged", AGAIN],
    trustWithProof: [
      "A proof cannot vouch for itself",
      "This file contains a certificate or proof, which belongs in step 2. " +
        "Get the trust file from the cluster's operators.",
    ],
    outlook: ["This is an Outlook or Office file", ATTACHMENT],
    zip: ["This is a zip archive", "Unpack it, and choose the file inside."],
    wrapped: [
      "The mail is encrypted or packed",
      `It uses S/MIME, PGP or Outlook's winmail.dat. ${ATTACHMENT} ` +
        "Extract a .p7m file with your signature software.",
    ],
    pdfDamaged: ["The PDF is damaged, or its end is missing", AGAIN],
    pdfEncrypted: ["The PDF is encrypted", `It was saved with a password or with restrictions. ${AGAIN}`],
    pdfEncoding: [
      "The PDF was saved in another form",
      `Its attachments use an encoding that this page does not read. ${AGAIN}`,
    ],
    pdfWithoutProof: [
      "This PDF has no proof inside",
      "It is another document, or a certificate that was printed, scanned or exported. " +
        `Its page proves nothing. ${AGAIN}`,
    ],
    pdfNested: [
      "Another PDF is attached to this one",
      "Open it in a PDF reader, save the attached certificate, and choose that.",
    ],
    otherProof: ["One of the proofs is not valid", "Check the files one at a time to find out which."],
    failure: [
      "The check could not be completed",
      "This says nothing about the proof. Try a current browser, or the command fairpost verify.",
    ],
  },
};
