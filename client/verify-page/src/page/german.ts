import type { Texts } from "./texts.ts";

const WHO =
  "welche Person geantwortet hat oder wer den Signaturschlüssel besaß: Eine CA zertifiziert nur eine " + "Adresse.";
const SENT = "dass die E-Mail abgeschickt wurde oder ankam.";
const UNSEEN = "was in der E-Mail steht.";
const AGAIN = "Lassen Sie sich die Datei erneut geben, und wählen Sie sie unverändert aus.";
const NOTHING = "Der Beweis wurde verändert oder gefälscht und beweist nichts.";
const ATTACHMENT = "Öffnen Sie die Datei in Ihrem E-Mail-Programm, speichern Sie den Anhang, und wählen Sie diesen.";

export const GERMAN: Texts = {
  locale: "de-DE",
  moment: (weekday, date, clock) => `${weekday}, ${date}, ${clock} Uhr`,
  timeZones: "UTC ist die Weltzeit. Ein PDF kann dieselben Zeitpunkte in einer anderen Zeitzone angeben.",
  fixed: {
    title: "E-Mail-Einschreiben prüfen",
    intro:
      "Diese Seite prüft einen Nachweis oder Beweis von Fairpost auf Ihrem Gerät. " +
      "Sie lädt nichts hoch und braucht kein Netz.",
    summaryOnly:
      "Die sichtbare Seite eines PDF-Nachweises fasst nur zusammen, und jeder könnte eine solche drucken. " +
      "Es zählt der Beweis in der Datei, der hier geprüft wird.",
    limits: "Höchstgrößen: PDF 96 MiB, gespeicherte E-Mail 160 MiB, Beweis 9 MiB, Vertrauensdatei 12 MiB.",
    drop: "oder hier ablegen",
    printTitle: "Prüfbericht zu einem E-Mail-Einschreiben",
    printNote:
      "Ausdruck der Fairpost-Prüfseite. Ein Ausdruck ist selbst kein Beweis: Jeder kann die Prüfung mit denselben " +
      "Dateien wiederholen. „PDF“ meint im Folgenden die geprüfte Datei.",
    trustTitle: "1. Welchen Servern Sie vertrauen",
    trustHelp:
      "Eine Vertrauensdatei (cluster.trust) bezeichnet den Cluster, also die Server, die über Zustellungen " +
      "entscheiden. Holen Sie sie bei deren Betreibern, nicht bei dem, der Ihnen den Nachweis gab.",
    evidenceTitle: "2. Der Nachweis oder Beweis",
    evidenceHelp:
      "Ein PDF-Nachweis, eine Beweisdatei oder die gespeicherte E-Mail, an der eines davon hängt. Wählen Sie " +
      "alle Dateien zu der E-Mail auf einmal, etwa certificate.pdf und discloses-letter_posting.pdf.",
    mailTitle: "3. Die versiegelte E-Mail oder ihre Offenlegung (optional)",
    mailHelp: "Nur nötig, um den Inhalt zu prüfen, wenn der Nachweis oder Beweis die E-Mail nicht enthält.",
  },
  choose: {
    trust: "Vertrauensdatei wählen",
    evidence: "Nachweis oder Beweis wählen",
    mail: "Versiegelte E-Mail oder Offenlegung wählen",
  },
  remove: (name) => `${name} entfernen`,
  working: "Wird geprüft …",
  trust: {
    none: "Noch wird keinem Cluster vertraut.",
    user: (file) => `Ihre Vertrauensdatei ${file}`,
    provider: (host) =>
      host ? `Der Anbieter dieser Seite, ${host}` : "Der Anbieter, bei dem diese Kopie der Seite gespeichert wurde",
    providerAdvice: "Um sich nicht auf diesen Anbieter zu verlassen, wählen Sie eine eigene Vertrauensdatei.",
  },
  status: { valid: "Der Beweis ist gültig", invalid: "Der Beweis ist ungültig", unchecked: "Nicht geprüft" },
  outcomes: {
    released: {
      heading: "Zugestellt",
      sentence: (from, to) =>
        `${to} hat diese E-Mail von ${from} fristgerecht angenommen, laut einer im Namen des Empfängers signierten ` +
        "Empfangsbestätigung.",
      time: "Angenommen",
      notProved: ["dass jemand die E-Mail gelesen hat oder ihr zustimmt;", WHO],
    },
    refused: {
      heading: "Annahme verweigert",
      sentence: (from, to) =>
        `${to} hat diese E-Mail von ${from} abgelehnt, laut einer im Namen des Empfängers signierten Erklärung. Der ` +
        "Cluster gibt ihren Schlüssel nicht frei.",
      time: "Abgelehnt",
      notProved: ["dass der Empfänger den Inhalt kannte;", WHO],
    },
    withdrawn: {
      heading: "Zurückgezogen",
      sentence: (from, to) =>
        `Diese E-Mail von ${from} an ${to} wurde mit dem Schlüssel des Absenders zurückgezogen, ` +
        "bevor sie angenommen wurde. " +
        "Ein Anbieter zieht auch eine E-Mail zurück, die er nicht zustellen kann: siehe den Nachweis.",
      time: "Zurückgezogen",
      notProved: ["warum sie zurückgezogen wurde;", SENT],
    },
    expired: {
      heading: "Nicht rechtzeitig angenommen",
      sentence: (from, to) =>
        `Bis zum Ablauf der Frist wurde keine Annahme dieser E-Mail von ${from} an ${to} verzeichnet.`,
      time: "Ablauf verzeichnet",
      notProved: [SENT],
    },
    fraud: {
      heading: "Täuschung durch den Absender",
      sentence: (from, to) =>
        `${to} hat diese E-Mail rechtzeitig angenommen, aber ${from} hatte etwas anderes versiegelt als signiert.`,
      time: "Angenommen",
      notProved: ["dass ein Inhalt den Empfänger erreicht hat;", "ob der Absender mit Absicht gehandelt hat."],
    },
    posting: {
      heading: "Signiert und zeitgestempelt",
      sentence: (from, to) =>
        `Diese signierte E-Mail von ${from} an ${to} lag zur unten genannten Zeit vor. Das beweist nicht, dass sie ` +
        "versandt wurde.",
      time: "Lag spätestens vor am",
      notProved: [SENT, UNSEEN],
    },
  },
  notProved: {
    html:
      "dass dem Empfänger jedes Wort angezeigt wurde: Die E-Mail enthält HTML, in dem ein anderes Programm oder" +
      " ein älteres Gateway Wörter verborgen haben kann.",
    owners: "dass die Server und CAs verschiedene Eigentümer haben.",
    content: UNSEEN,
    opened: "dass sich die versiegelte E-Mail zu diesem Inhalt geöffnet hätte.",
  },
  methods: {
    "email-code": "einen Code an dasselbe Postfach",
    passphrase: "eine Passphrase vom Absender",
    "sms-code": "einen Code per SMS",
    "openid-connect": "eine Anmeldung mit OpenID Connect",
    program: "einen API-Schlüssel: Geantwortet hat ein Programm, keine Person",
  },
  accepted: "Angenommen; Inhalt nicht geprüft",
  content: {
    shown: "Geprüft: Die geöffnete E-Mail ist genau das, was der Absender signiert hat.",
    committed: "Mit der Offenlegung geprüft: Genau diese E-Mail hat der Absender signiert.",
    absent: "Nicht geprüft. Wählen Sie in Schritt 3 die versiegelte E-Mail, um zu sehen, was zugestellt wurde.",
    locked:
      "Nicht geprüft: Dieser Beweis öffnet die E-Mail nicht. Beide Parteien können einen liefern, der sie öffnet.",
    shut:
      "Nicht gezeigt. Um zu sehen, was der Absender signiert hat, wählen Sie in Schritt 3 " +
      "discloses-letter_posting.pdf oder discloses-letter_message.opening.",
    fraud: "Die versiegelte E-Mail enthält nicht das, was der Absender signiert hat.",
    posted: "Die versiegelte E-Mail ist die mit dem Zeitstempel. Ein Einlieferungsbeweis öffnet sie nicht.",
    postedUnseen: "Ein Einlieferungsbeweis zeigt den Inhalt nicht.",
  },
  misconduct: {
    heading: "Fehlverhalten eines Servers",
    one: "Dieser Server hat zwei Aussagen signiert, die einander widersprechen. Ein ehrlicher Server tut das nie.",
    several: (least) =>
      `Mindestens ${least} Server haben zwei verschiedene Entscheidungen über eine E-Mail signiert. ` +
      "Der Beweis nennt sie nicht.",
    notProved: ["dass eine E-Mail zugestellt wurde."],
  },
  labels: {
    from: "Von",
    to: "An",
    number: "Sendungsnummer",
    cc: "Kopie",
    date: "Datum",
    subject: "Betreff",
    content: "Inhalt",
    deadline: "Frist",
    sealed: "Versiegelt, nach der Uhr des Absenders",
    senderCa: "Absender identifiziert von",
    recipientCa: "Empfänger identifiziert von",
    method: "Laut der CA des Empfängers authentifiziert durch",
    verifiedName: "Name laut dieser CA",
    servers: "Signiert von",
    cluster: "Cluster, dem vertraut wird",
    clusterId: "Cluster-ID",
    trustSource: "Quelle des Vertrauens",
    exchange: "Vorgang",
    size: "Größe der E-Mail",
    sha256: "SHA-256 der E-Mail",
    culprit: "Server",
    about: "Beide betreffen",
    first: "Die eine Aussage",
    second: "Die andere",
    file: "Datei",
    claimedCluster: "Der Beweis nennt den Cluster",
    basis: "Worauf das beruht",
    notProved: "Was nicht bewiesen ist",
    details: "Technische Einzelheiten (englisch)",
    print: "Als Anlage drucken",
    download: "E-Mail speichern (.eml)",
  },
  nobody: "niemandem: Dieser Beweis enthält keine Signatur des Empfängers",
  servers: (signed, all) => `${signed} von ${all} Servern:`,
  bytes: (count) => `${count} Bytes`,
  noSubject: "keiner oder mehrere",
  attachments: {
    label: "Anhang",
    none: "keine",
    unnamed: "ohne Namen",
    heading: "Anhänge",
    ambiguous:
      "Weil das Format der E-Mail regelwidrig ist, können das PDF und der Befehl „fairpost verify“ andere Anhänge " +
      "nennen. Das allein bedeutet nicht, dass etwas verändert wurde.",
    save: (number) => `Anhang ${number} speichern`,
  },
  pictures: { label: "Bild", unnamed: "in den Text eingebettet", save: (number) => `Bild ${number} speichern` },
  letter: {
    heading: "Die E-Mail, die der Absender signiert hat",
    undelivered: "Nicht zugestellt",
    unproved: "Zustellung nicht bewiesen",
    signedOnly:
      "Bewiesen ist, dass der Absender diesen Inhalt signiert hat, nicht, dass der Empfänger ihn erhalten hat.",
    framed: "Die umrahmten Texte sind Worte des Absenders, keine Feststellungen dieser Seite.",
    unreadable:
      "Die E-Mail hat zu viele Teile oder zu lange Kopfzeilen, daher werden weder Text noch Anhänge gezeigt. " +
      "Speichern Sie sie, und öffnen Sie sie im E-Mail-Programm.",
    ambiguous:
      "Das Format dieser E-Mail ist regelwidrig. Der Empfänger kann daher anderen Text oder andere Anhänge " +
      "gesehen haben. Ist der Inhalt strittig, lassen Sie die gespeicherte E-Mail sachverständig prüfen.",
    versions:
      "Die E-Mail enthält weitere Fassungen ihres Textes, die abweichen können. Sie stehen unten bei den Dateien. " +
      "Seit Fairpost 0.9.0 werden sie dem Empfänger nicht angezeigt. Ein älteres Gateway oder ein E-Mail-Programm " +
      "kann sie angezeigt haben.",
    links: "Links im Text führen zu:",
    gap: "Leerzeilen",
    incomplete:
      "Einige Teile sind unten nur genannt. Um sie zu sehen, speichern Sie die E-Mail, und öffnen Sie sie im " +
      "E-Mail-Programm.",
    illegible:
      "Einige Wörter des folgenden Textes liegen außerhalb des Blattes, sind abgeschnitten oder verdecken einander. " +
      "Der Empfänger hat sie womöglich nicht gesehen. Texte, die ganz außerhalb des Blattes liegen, fehlen auch " +
      "hier.",
    header: "Kopfzeilen, wie vom Absender angegeben",
    text: "Text des Absenders",
    plain: "Reiner Text",
    noText: "Kein Text.",
    omitted: "Nicht gezeigt",
    end: "Ende des Textes des Absenders.",
  },
  omissions: {
    tnef: "Ein Outlook-Paket (TNEF), das anderen Text und Dateien enthalten kann.",
    rtf: "Ein formatierter Text (RTF).",
    smime: "Ein signiertes oder verschlüsseltes Paket (S/MIME), das anderen Text und Dateien enthalten kann.",
    encrypted: "Verschlüsselter Inhalt.",
    calendar: "Ein Kalendereintrag mit eigenem Text.",
    message: "Eine beigefügte Nachricht, die anderen Text und Dateien enthalten kann.",
    picture: "Ein Bild, das Text enthalten kann.",
    other: "Eine Datei, die diese Seite nicht darstellt.",
    encoding: "Die Kodierung ist beschädigt oder wird nicht unterstützt. Der Teil wird undekodiert gespeichert.",
    binary: "Daten, die diese Seite nicht als Text lesen kann.",
    tooLong: "Ein Text, der für diese Seite zu lang oder zu komplex ist.",
  },
  remarks: {
    html:
      "Der folgende Text ist HTML, gefiltert wie auf der Seite des Empfängers seit Fairpost 0.10.0. Wo der " +
      "Empfänger ihn gelesen hat, weiß diese Seite nicht. Ein älteres Gateway oder ein E-Mail-Programm kann andere " +
      "Wörter gezeigt oder Zahlen in andere Zeilen und Spalten gesetzt haben. Ein Absender kann Wörter auch vor " +
      "einer bestimmten Art von Browser verbergen. Ist das strittig, öffnen Sie diese Seite auf einem Gerät wie dem " +
      "des Empfängers.",
    columns:
      "Ein E-Mail-Programm oder ein Gateway vor Fairpost 0.10.0 kann den folgenden Text in einer Schrift " +
      "gezeigt haben, in der seine Spalten verrutschen.",
    charset: "Der Zeichensatz des folgenden Textes ist unsicher. Der Empfänger kann andere Zeichen gesehen haben.",
    direction:
      "Der folgende Text enthält unsichtbare Zeichen, gezeigt als [U+…], die die Reihenfolge von Buchstaben und " +
      "Ziffern umkehren können.",
    encodedBlock:
      "Der folgende Text enthält ab der Zeile mit „begin“ wohl eine kodierte Datei (uuencode oder PGP). Sie wird " +
      "hier nicht dekodiert. Der Empfänger kann statt dieser Zeilen eine Datei gesehen haben.",
    file: "Ein E-Mail-Programm kann den folgenden Text nur als Datei anbieten oder weglassen.",
    long: "Die E-Mail ist sehr lang. Der Empfänger sah den folgenden Text womöglich nur nach dem Herunterladen ganz.",
    stray: "Der folgende Text steht außerhalb der Teile der E-Mail. Ein E-Mail-Programm zeigt ihn normalerweise nicht.",
  },
  alternatives: {
    label: "Weitere Fassung",
    unnamed: "Auf der Seite des Empfängers seit Fairpost 0.9.0 nicht angezeigt",
    save: (number) => `Fassung ${number} speichern`,
  },
  seal: {
    unauthenticated: "Die sichtbaren Seiten sind nicht authentifiziert",
    none: "Das PDF hat kein Siegel",
    unsupported: "Das Siegel des PDF lässt sich hier nicht prüfen",
    broken: "Das PDF wurde nach dem Siegeln verändert",
    advice:
      "Jeder könnte seine Seiten geändert haben. Verlassen Sie sich nur auf die Angaben hier, die aus dem " +
      "Beweis darin stammen.",
    intact: "Die Seiten des PDF sind unverändert, seit sie unter diesem Namen gesiegelt wurden:",
    askForOriginal: "Verlassen Sie sich nicht auf die Seiten oder die enthaltenen Dateien. Verlangen Sie das Original.",
    revisionIntact: "Die gesiegelte Fassung ist unverändert",
    amended: "Das Siegel deckt spätere Ergänzungen nicht ab",
    additions:
      "Dem PDF wurde nach dem Siegeln etwas hinzugefügt, etwa eine Signatur, ein Zeitstempel oder ein Kommentar. " +
      "Das kann ändern, was seine Seiten zeigen. Das Ergebnis hier stammt aus der gesiegelten Fassung. Sie wurde " +
      "unter diesem Namen gesiegelt:",
    save: "Gesiegelte Fassung speichern",
    unverified:
      "Dieser Name ist nicht geprüft: Jeder kann unter jedem Namen siegeln. Prüfen Sie das Siegel in einem " +
      "PDF-Programm. Weichen die Seiten von den Angaben hier ab, gilt dieses Ergebnis.",
    age:
      "Hier nicht geprüft: ob das Siegel abgelaufen ist oder widerrufen wurde, sein Zeitstempel und etwaige " +
      "Erneuerungen. Der Befehl „fairpost verify“ zeigt, bis wann sich das Siegel validieren lässt. Der Beweis läuft " +
      "nicht mit dem Siegel ab.",
  },
  reliance: {
    heading: "Die Zertifizierungsstellen (CAs), auf denen dieser Beweis beruht",
    couldSign: (address) => `Ihr Betreiber hätte im Namen von ${address} signieren können.`,
    any: "Sie darf jede Adresse zertifizieren.",
    operator: (id) => `Sie nennt ${id} als ihren Betreiber.`,
    only: (domains) => `Sie darf nur ${domains} zertifizieren.`,
    caution: "Achtung",
    bypassed: (domain) => `Der Cluster hat eine CA eigens für ${domain}, die nicht verwendet wurde.`,
    same: "Dieselbe CA hat beide Parteien identifiziert. Ihr Betreiber hätte diesen Beweis allein erzeugen können.",
    confirmer: "Bestätigt von",
    confirmed:
      "Dieser zweite Anbieter hat nach eigener Angabe das Postfach des Empfängers geprüft und dieselbe Antwort " +
      "erhalten am",
    revocation: "Ob sein Zertifikat widerrufen wurde, wird nicht geprüft.",
    unconfirmed: "Kein zweiter Anbieter hat das bestätigt.",
    invalid: "Der Beweis enthält eine Bestätigung, die nicht zählt:",
  },
  causes: {
    trust: ["Die entscheidenden Server sind unbekannt", `Die damaligen Mitglieder des Clusters fehlen. ${NOTHING}`],
    nro: [
      "Die Signatur des Absenders ist ungültig",
      `Signatur, Zertifikat oder Bedingungen des Absenders bestehen die Prüfung nicht. ${NOTHING}`,
    ],
    evidence: ["Die Annahme, Ablehnung oder Rücknahme ist ungültig", NOTHING],
    votes: [
      "Die Stimmen der Server sind ungültig",
      `Sie zeigen nicht, dass genug Server diese Entscheidung verzeichnet haben. ${NOTHING}`,
    ],
    token: ["Die Signatur des Clusters ist ungültig", `Der Cluster hat diese Entscheidung nicht signiert. ${NOTHING}`],
    opening: [
      "Die versiegelte E-Mail passt nicht zum Beweis",
      `Eines von beiden ist beschädigt, oder sie gehören nicht zusammen. ${AGAIN}`,
    ],
    commitment: [
      "Die Offenlegung passt nicht zum Beweis",
      "Sie gehört zu einer anderen E-Mail oder wurde verändert oder gekürzt.",
    ],
    otherPosting: [
      "Der Einlieferungsbeweis im Nachweis ist ungültig",
      `Er ist beschädigt oder betrifft eine andere E-Mail. ${AGAIN}`,
    ],
    damagedProof: [
      "Der Beweis ist beschädigt",
      `Er ist unvollständig, verändert oder wie ein Text umgewandelt. ${AGAIN}`,
    ],
    otherCluster: [
      "Der Beweis stammt von einem anderen Cluster",
      "Sie vertrauen den darin genannten Servern nicht, und jeder kann Server betreiben. " +
        "Wenn Sie Grund haben, ihnen zu vertrauen, holen Sie die Vertrauensdatei bei deren Betreibern.",
    ],
    noTrust: [
      "Eine Vertrauensdatei fehlt",
      "Wählen Sie sie in Schritt 1. Der Beweis nennt seinen Cluster selbst, doch das genügt nicht: " +
        "Das kann auch ein Fälscher.",
    ],
    otherMail: [
      "Die versiegelte E-Mail ist nicht die aus dem Beweis",
      "Sie ist eine andere, verändert oder unvollständig.",
    ],
    garbage: [
      "Die E-Mail enthält nicht, was der Absender signiert hat",
      "Der Absender hat etwas anderes versiegelt. Eine Zustellung ist damit nicht bewiesen.",
    ],
    noFraud: [
      "Der Vorwurf der Täuschung ist falsch",
      "Die geöffnete E-Mail ist genau das, was der Absender signiert hat.",
    ],
    fraudUnseen: [
      "Die versiegelte E-Mail fehlt",
      "Diese Datei wirft dem Absender Täuschung vor. Wählen Sie in Schritt 3 die versiegelte E-Mail.",
    ],
    posting: ["Die Bestätigungen der Server sind ungültig", NOTHING],
    misconduct: ["Kein Fehlverhalten ist bewiesen", "Die Aussagen sind nicht echt oder widersprechen einander nicht."],
    empty: ["Die Datei ist leer", AGAIN],
    unreadable: [
      "Die Datei lässt sich nicht lesen",
      "Vielleicht ist sie ein Ordner oder wurde verschoben oder geändert. Wählen Sie sie erneut.",
    ],
    tooLarge: [
      "Die Datei ist zu groß",
      "Die Grenzen stehen am Fuß dieser Seite. Speichern Sie bei einer E-Mail nur den Anhang.",
    ],
    tooComplex: [
      "Die Datei zu lesen ist zu aufwendig",
      `Sie hat weit mehr Teile oder komprimierte Daten als ein Nachweis. ${AGAIN}`,
    ],
    several: [
      "Es gibt mehr als eine",
      "Mehrere verschiedene Dateien wurden angegeben oder stecken in dieser. Wählen Sie die gemeinte.",
    ],
    noProof: [
      "Kein Nachweis oder Beweis gefunden",
      "Wählen Sie den PDF-Nachweis, die Beweisdatei oder die E-Mail, an der eines davon hängt.",
    ],
    proofAsText: [
      "Der Beweis wurde in Text umgewandelt",
      `Ein Beweis ist eine Binärdatei, und dieser wurde als Text gespeichert oder kodiert. ${AGAIN}`,
    ],
    isTrust: ["Das ist eine Vertrauensdatei", "Sie gehört in Schritt 1, aber nur, wenn Sie ihrer Quelle vertrauen."],
    isSealed: [
      "Das ist eine versiegelte E-Mail",
      "Sie gehört in Schritt 3. In Schritt 2 gehört der Nachweis oder Beweis.",
    ],
    isOpening: [
      "Das ist die Offenlegung einer E-Mail",
      "Sie gehört in Schritt 3. In Schritt 2 gehört der Nachweis oder Beweis.",
    ],
    noSealed: [
      "Keine versiegelte E-Mail gefunden",
      "Wählen Sie das Einschreiben, wie es ankam, oder seinen Anhang message.fairpost.",
    ],
    notTrust: ["Das ist keine Vertrauensdatei", "Eine solche ist ein Text mit der Zeile BEGIN FAIRPOST CLUSTER TRUST."],
    damagedTrust: ["Die Vertrauensdatei ist beschädigt", AGAIN],
    trustWithProof: [
      "Ein Beweis kann nicht für sich selbst bürgen",
      "Diese Datei enthält einen Nachweis oder Beweis; er gehört in Schritt 2. " +
        "Holen Sie die Vertrauensdatei bei den Betreibern des Clusters.",
    ],
    outlook: ["Das ist eine Datei von Outlook oder Office", ATTACHMENT],
    zip: ["Das ist ein ZIP-Archiv", "Entpacken Sie es, und wählen Sie die Datei darin."],
    wrapped: [
      "Die E-Mail ist verschlüsselt oder verpackt",
      `Sie verwendet S/MIME, PGP oder Outlooks winmail.dat. ${ATTACHMENT} ` +
        "Eine .p7m-Datei entpacken Sie mit Ihrem Signaturprogramm.",
    ],
    pdfDamaged: ["Das PDF ist beschädigt, oder sein Ende fehlt", AGAIN],
    pdfEncrypted: ["Das PDF ist verschlüsselt", `Es wurde mit Passwort oder Einschränkungen gespeichert. ${AGAIN}`],
    pdfEncoding: [
      "Das PDF wurde in anderer Form gespeichert",
      `Diese Seite kennt die Kodierung seiner Anhänge nicht. ${AGAIN}`,
    ],
    pdfWithoutProof: [
      "Dieses PDF enthält keinen Beweis",
      "Es ist ein anderes Dokument oder ein gedruckter, gescannter oder exportierter Nachweis. " +
        `Seine Seite beweist nichts. ${AGAIN}`,
    ],
    pdfNested: [
      "An diesem PDF hängt ein weiteres",
      "Öffnen Sie es in einem PDF-Programm, speichern Sie den angehängten Nachweis, und wählen Sie diesen.",
    ],
    otherProof: ["Einer der Beweise ist ungültig", "Prüfen Sie die Dateien einzeln, um zu sehen, welcher."],
    failure: [
      "Die Prüfung konnte nicht beendet werden",
      "Über den Beweis sagt das nichts. Versuchen Sie einen aktuellen Browser oder den Befehl fairpost verify.",
    ],
  },
};
