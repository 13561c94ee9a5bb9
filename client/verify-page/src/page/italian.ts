// Machine-written; no native speaker has read it.

import type { Texts } from "./texts.ts";

const WHO = "quale persona abbia risposto o chi avesse la chiave di firma: una CA certifica solo un indirizzo.";
const SENT = "che l'e-mail sia stata spedita o sia arrivata.";
const UNSEEN = "che cosa dica l'e-mail.";
const AGAIN = "Richieda di nuovo il file e lo scelga così com'è arrivato.";
const NOTHING = "La prova è stata alterata o falsificata e non prova nulla.";
const ATTACHMENT = "Lo apra nel programma di posta, salvi l'allegato e scelga quello.";

export const ITALIAN: Texts = {
  locale: "it-IT",
  moment: (weekday, date, clock) => `${weekday} ${date}, ore ${clock}`,
  timeZones: "UTC è il tempo universale. Un PDF può indicare gli stessi istanti in un altro fuso orario.",
  fixed: {
    title: "Verifica di una e-mail raccomandata",
    intro:
      "Questa pagina verifica un certificato o una prova Fairpost sul suo dispositivo. " +
      "Non carica nulla in rete e funziona offline.",
    summaryOnly:
      "La pagina visibile di un certificato PDF è solo un riassunto, e chiunque potrebbe stamparne una. " +
      "Conta la prova contenuta nel file, che viene verificata qui.",
    limits: "Dimensioni massime: PDF 96 MiB, e-mail salvata 160 MiB, prova 9 MiB, file di fiducia 12 MiB.",
    drop: "oppure lo trascini qui",
    printTitle: "Rapporto di verifica di una e-mail raccomandata",
    printNote:
      "Stampato dalla pagina di verifica Fairpost. Una stampa non è di per sé una prova: chiunque può ripetere la " +
      "verifica con gli stessi file. «PDF» indica qui il file verificato.",
    trustTitle: "1. Di quali server si fida",
    trustHelp:
      "Un file di fiducia (cluster.trust) identifica il cluster, cioè i server che decidono sulle consegne. " +
      "Lo chieda ai loro gestori, non a chi le ha dato il certificato.",
    evidenceTitle: "2. Il certificato o la prova",
    evidenceHelp:
      "Un certificato PDF, un file di prova o l'e-mail salvata a cui è allegato. Scelga insieme tutti i file " +
      "relativi all'e-mail, come certificate.pdf e discloses-letter_posting.pdf.",
    mailTitle: "3. L'e-mail sigillata o la sua apertura (facoltativo)",
    mailHelp: "Serve solo per verificare il contenuto, se il certificato o la prova non includono l'e-mail.",
  },
  choose: {
    trust: "Scegli il file di fiducia",
    evidence: "Scegli il certificato o la prova",
    mail: "Scegli l'e-mail sigillata o l'apertura",
  },
  remove: (name) => `Rimuovi ${name}`,
  working: "Verifica in corso…",
  trust: {
    none: "Nessun cluster è ancora considerato fidato.",
    user: (file) => `Il suo file di fiducia ${file}`,
    provider: (host) =>
      host ? `Il fornitore di questa pagina, ${host}` : "Il fornitore da cui è stata salvata questa copia della pagina",
    providerAdvice: "Per non dipendere da questo fornitore, scelga un proprio file di fiducia.",
  },
  status: { valid: "La prova è valida", invalid: "La prova non è valida", unchecked: "Non verificato" },
  outcomes: {
    released: {
      heading: "Consegnata",
      sentence: (from, to) =>
        `${to} ha accettato questa e-mail di ${from} prima della scadenza, secondo una ricevuta firmata a nome del ` +
        "destinatario.",
      time: "Accettata",
      notProved: ["che qualcuno abbia letto l'e-mail o ne condivida il contenuto;", WHO],
    },
    refused: {
      heading: "Rifiutata",
      sentence: (from, to) =>
        `${to} ha rifiutato questa e-mail di ${from}, secondo un rifiuto firmato a nome del destinatario. Il cluster ` +
        "non ne rilascerà la chiave.",
      time: "Rifiutata",
      notProved: ["che il destinatario conoscesse il contenuto;", WHO],
    },
    withdrawn: {
      heading: "Ritirata",
      sentence: (from, to) =>
        `Questa e-mail da ${from} a ${to} è stata ritirata con la chiave del mittente prima che fosse accettata. ` +
        "Un fornitore ritira anche un'e-mail che non riesce a recapitare: si veda il certificato.",
      time: "Ritirata",
      notProved: ["perché sia stata ritirata;", SENT],
    },
    expired: {
      heading: "Non accettata in tempo",
      sentence: (from, to) =>
        `Prima della scadenza non è stata registrata alcuna accettazione di questa e-mail da ${from} a ${to}.`,
      time: "Scadenza registrata",
      notProved: [SENT],
    },
    fraud: {
      heading: "Frode del mittente",
      sentence: (from, to) =>
        `${to} ha accettato questa e-mail in tempo, ma ${from} aveva sigillato altro da ciò che ha firmato.`,
      time: "Accettata",
      notProved: ["che un contenuto abbia raggiunto il destinatario;", "se il mittente lo abbia fatto di proposito."],
    },
    posting: {
      heading: "Firmata e marcata temporalmente",
      sentence: (from, to) =>
        `Questa e-mail firmata da ${from} per ${to} esisteva all'ora indicata sotto. Ciò non prova che sia stata ` +
        "spedita.",
      time: "Esisteva al più tardi",
      notProved: [SENT, UNSEEN],
    },
  },
  notProved: {
    html:
      "che al destinatario sia stata mostrata ogni parola: l'e-mail contiene HTML, in cui un altro programma o " +
      "un gateway meno recente può aver nascosto delle parole.",
    owners: "che i server e le CA abbiano proprietari diversi.",
    content: UNSEEN,
    opened: "che l'e-mail sigillata, una volta aperta, avrebbe avuto questo contenuto.",
  },
  accepted: "Accettata; contenuto non verificato",
  content: {
    shown: "Verificato: l'e-mail aperta è esattamente quella firmata dal mittente.",
    committed: "Verificato con l'apertura: questa è esattamente l'e-mail firmata dal mittente.",
    absent: "Non verificato. Scelga l'e-mail sigillata al passo 3 per vedere che cosa è stato consegnato.",
    locked: "Non verificato: questa prova non apre l'e-mail. Entrambe le parti possono fornirne una che la apre.",
    shut:
      "Non mostrato. Per vedere che cosa ha firmato il mittente, scelga discloses-letter_posting.pdf o " +
      "discloses-letter_message.opening al passo 3.",
    fraud: "L'e-mail sigillata non contiene ciò che il mittente ha firmato.",
    posted: "L'e-mail sigillata è quella con la marca temporale. Una prova di deposito non la apre.",
    postedUnseen: "Una prova di deposito non mostra il contenuto.",
  },
  methods: {
    "email-code": "un codice inviato alla stessa casella",
    passphrase: "una passphrase del mittente",
    "sms-code": "un codice inviato per SMS",
    "openid-connect": "un login con OpenID Connect",
    program: "una chiave API: ha risposto un programma, non una persona",
  },
  misconduct: {
    heading: "Comportamento scorretto di un server",
    one: "Questo server ha firmato due dichiarazioni che si contraddicono. Un server onesto non lo fa mai.",
    several: (least) =>
      `Almeno ${least} server hanno firmato due esiti diversi per la stessa e-mail. La prova non li nomina.`,
    notProved: ["che una e-mail sia stata consegnata."],
  },
  labels: {
    from: "Da",
    to: "A",
    number: "Numero dell'invio",
    cc: "Copia",
    date: "Data",
    subject: "Oggetto",
    content: "Contenuto",
    deadline: "Scadenza",
    sealed: "Sigillata, secondo l'orologio del mittente",
    senderCa: "Mittente identificato da",
    recipientCa: "Destinatario identificato da",
    method: "Autenticato, secondo la CA del destinatario, con",
    verifiedName: "Nome, secondo tale CA",
    servers: "Firmato da",
    cluster: "Cluster fidato",
    clusterId: "ID del cluster",
    trustSource: "Fonte della fiducia",
    exchange: "ID dello scambio",
    size: "Dimensione dell'e-mail",
    sha256: "SHA-256 dell'e-mail",
    culprit: "Server",
    about: "Entrambe riguardano",
    first: "Una dichiarazione",
    second: "L'altra",
    file: "File",
    claimedCluster: "La prova indica il cluster",
    basis: "Su che cosa si basa",
    notProved: "Che cosa non prova",
    details: "Dettagli tecnici",
    print: "Stampa per gli atti",
    download: "Salva l'e-mail (.eml)",
  },
  nobody: "nessuno: questa prova non contiene firme del destinatario",
  servers: (signed, all) => `${signed} server su ${all}:`,
  bytes: (count) => `${count} byte`,
  noSubject: "nessuno, o più di uno",
  attachments: {
    label: "Allegato",
    none: "nessuno",
    unnamed: "senza nome",
    heading: "Allegati",
    ambiguous:
      "Poiché il formato dell'e-mail è irregolare, il PDF e il comando «fairpost verify» possono elencare altri " +
      "allegati. Ciò non indica di per sé un'alterazione.",
    save: (number) => `Salva l'allegato ${number}`,
  },
  pictures: { label: "Immagine", unnamed: "incorporata nel testo", save: (number) => `Salva l'immagine ${number}` },
  letter: {
    heading: "L'e-mail firmata dal mittente",
    undelivered: "Non consegnata",
    unproved: "Consegna non provata",
    signedOnly: "È provato che il mittente ha firmato questo contenuto, non che il destinatario lo abbia ricevuto.",
    framed: "I testi nei riquadri sono parole del mittente, non accertamenti di questa pagina.",
    unreadable:
      "L'e-mail ha troppe parti o un'intestazione troppo lunga: né il testo né gli allegati sono mostrati. La " +
      "salvi e la apra in un programma di posta.",
    ambiguous:
      "Il formato di questa e-mail è irregolare: il destinatario può aver visto un altro testo o altri allegati. " +
      "Se il contenuto è contestato, faccia esaminare l'e-mail salvata da un perito.",
    versions:
      "L'e-mail contiene altre versioni del testo, che possono differire. Sono elencate tra i file qui sotto. Da " +
      "Fairpost 0.9.0 non vengono mostrate al destinatario. Un gateway precedente o un programma di posta può " +
      "averle mostrate.",
    links: "I link nel testo portano a:",
    gap: "righe vuote",
    incomplete:
      "Alcune parti sono solo indicate qui sotto. Per vederle, salvi l'e-mail e la apra in un programma di posta.",
    illegible:
      "Alcune parole del testo seguente sono fuori dal foglio, tagliate o sovrapposte. Il destinatario può non " +
      "averle viste. I testi del tutto fuori dal foglio sono omessi anche qui.",
    header: "Intestazione, come scritta dal mittente",
    text: "Testo del mittente",
    plain: "Testo semplice",
    noText: "Nessun testo.",
    omitted: "Non mostrato",
    end: "Fine del testo del mittente.",
  },
  omissions: {
    tnef: "Un pacchetto di Outlook (TNEF), che può contenere altro testo e file.",
    rtf: "Un testo formattato (RTF).",
    smime: "Un pacchetto firmato o cifrato (S/MIME), che può contenere altro testo e file.",
    encrypted: "Contenuto cifrato.",
    calendar: "Una voce di calendario, con un proprio testo.",
    message: "Un messaggio incluso, che può contenere altro testo e file.",
    picture: "Un'immagine, che può contenere testo.",
    other: "Un file che questa pagina non visualizza.",
    encoding: "La codifica è danneggiata o non supportata. La parte viene salvata senza decodifica.",
    binary: "Dati che questa pagina non può leggere come testo.",
    tooLong: "Un testo troppo lungo o complesso per questa pagina.",
  },
  remarks: {
    html:
      "Il testo seguente è HTML, filtrato come nella pagina del destinatario da Fairpost 0.10.0. Questa pagina non " +
      "sa dove il destinatario lo abbia letto. Un gateway precedente o un programma di posta può aver mostrato " +
      "altre parole, o collocato cifre in altre righe e colonne. Un mittente può anche nascondere parole a un tipo " +
      "di browser. In caso di contestazione, apra questa pagina su un dispositivo dello stesso tipo di quello del " +
      "destinatario.",
    columns:
      "Un programma di posta o un gateway precedente a Fairpost 0.10.0 può aver mostrato il testo seguente " +
      "con un carattere in cui le colonne non sono allineate.",
    charset: "Il set di caratteri del testo seguente è incerto. Il destinatario può aver visto altri caratteri.",
    direction:
      "Il testo seguente contiene caratteri invisibili, indicati come [U+…], che possono invertire l'ordine di " +
      "lettere e cifre.",
    encodedBlock:
      "Il testo seguente sembra contenere un file codificato (uuencode o PGP), dalla riga con «begin». Qui non è " +
      "decodificato. Il destinatario può aver visto un file al posto di quelle righe.",
    file: "Un programma di posta può offrire il testo seguente solo come file, oppure ometterlo.",
    long: "L'e-mail è molto lunga. Il destinatario può averla dovuta scaricare per vedere tutto il testo seguente.",
    stray: "Il testo seguente è fuori dalle parti dell'e-mail. Di norma un programma di posta non lo mostra.",
  },
  alternatives: {
    label: "Altra versione",
    unnamed: "Non mostrata nella pagina del destinatario da Fairpost 0.9.0",
    save: (number) => `Salva la versione ${number}`,
  },
  seal: {
    unauthenticated: "Le pagine visibili non sono autenticate",
    none: "Il PDF non ha un sigillo",
    unsupported: "Il sigillo del PDF non può essere verificato qui",
    broken: "Il PDF è stato modificato dopo l'apposizione del sigillo",
    advice:
      "Chiunque potrebbe averne modificato le pagine. Si affidi solo a quanto mostrato qui, che deriva dalla " +
      "prova contenuta.",
    intact: "Le pagine del PDF sono invariate da quando sono state sigillate a nome di:",
    askForOriginal: "Non si fidi delle sue pagine né dei file che contiene. Richieda il certificato originale.",
    revisionIntact: "La versione sigillata è integra",
    amended: "Il sigillo non copre le aggiunte successive",
    additions:
      "Dopo l'apposizione del sigillo è stato aggiunto qualcosa al PDF, ad esempio una firma, una marca temporale " +
      "o un commento. Ciò può cambiare quanto mostrano le pagine. Questo risultato deriva dalla versione " +
      "sigillata a nome di:",
    save: "Salva la versione sigillata",
    unverified:
      "Questo nome non è verificato: chiunque può creare un sigillo con qualsiasi nome. Verifichi il sigillo in" +
      " un lettore PDF. Se le pagine dicono altro, si affidi a questo risultato.",
    age:
      "Qui non si verifica se il sigillo è scaduto o è stato revocato, né la sua marca temporale o eventuali " +
      "rinnovi. Il comando «fairpost verify» indica fino a quando il sigillo può essere convalidato. La prova non " +
      "scade con il sigillo.",
  },
  reliance: {
    heading: "Le autorità di certificazione (CA) su cui si basa questa prova",
    couldSign: (address) => `Il suo gestore avrebbe potuto firmare a nome di ${address}.`,
    any: "Può certificare qualsiasi indirizzo.",
    operator: (id) => `Indica ${id} come proprio gestore.`,
    only: (domains) => `Può certificare solo ${domains}.`,
    caution: "Attenzione",
    bypassed: (domain) => `Il cluster ha una CA specifica per ${domain}, che non è stata usata.`,
    same:
      "Una sola CA ha identificato entrambe le parti. Il suo gestore avrebbe potuto creare questa prova da " + "solo.",
    confirmer: "Confermato da",
    confirmed:
      "Questo secondo fornitore dichiara di aver verificato la casella del destinatario e ricevuto la stessa " +
      "risposta",
    revocation: "Non viene verificato se il suo certificato sia stato revocato.",
    unconfirmed: "Nessun secondo fornitore lo ha confermato.",
    invalid: "La prova contiene una conferma che non è valida:",
  },
  causes: {
    trust: ["I server che hanno deciso sono sconosciuti", `La prova non indica i membri del cluster. ${NOTHING}`],
    nro: [
      "La firma del mittente non è valida",
      `Firma, certificato o condizioni del mittente non superano la verifica. ${NOTHING}`,
    ],
    evidence: ["La ricevuta, il rifiuto o il ritiro non sono validi", NOTHING],
    votes: [
      "I voti dei server non sono validi",
      `Non mostrano che abbastanza server abbiano registrato questo esito. ${NOTHING}`,
    ],
    token: [
      "La firma del cluster non è valida",
      `Il cluster non ha firmato questo esito per questa e-mail. ${NOTHING}`,
    ],
    opening: [
      "L'e-mail sigillata non corrisponde alla prova",
      `Una delle due è danneggiata, o non vanno insieme. ${AGAIN}`,
    ],
    commitment: [
      "L'apertura non corrisponde alla prova",
      "Appartiene a un'altra e-mail, oppure è stata alterata o troncata.",
    ],
    otherPosting: [
      "La prova di deposito nel certificato non è valida",
      `È danneggiata o riguarda un'altra e-mail. ${AGAIN}`,
    ],
    damagedProof: ["La prova è danneggiata", `È incompleta, alterata o convertita come un file di testo. ${AGAIN}`],
    otherCluster: [
      "La prova è di un altro cluster",
      "Lei non si fida dei server indicati, e chiunque può allestire dei server. " +
        "Se ha motivo di fidarsene, chieda il file di fiducia ai loro gestori.",
    ],
    noTrust: [
      "Serve un file di fiducia",
      "Ne scelga uno al passo 1. La prova indica il proprio cluster, ma potrebbe farlo anche un falsario.",
    ],
    otherMail: [
      "L'e-mail sigillata non è quella della prova",
      "È un'altra e-mail, oppure è stata alterata o troncata.",
    ],
    garbage: [
      "L'e-mail non contiene ciò che il mittente ha firmato",
      "Il mittente ha sigillato altro, quindi questa non è una prova di consegna.",
    ],
    noFraud: ["L'accusa di frode è falsa", "L'e-mail aperta è esattamente quella firmata dal mittente."],
    fraudUnseen: [
      "Serve l'e-mail sigillata",
      "Questo file accusa il mittente di frode. Scelga l'e-mail sigillata al passo 3.",
    ],
    posting: ["Le conferme dei server non sono valide", NOTHING],
    misconduct: ["Nessuna scorrettezza è provata", "Le dichiarazioni non sono autentiche o non si contraddicono."],
    empty: ["Il file è vuoto", AGAIN],
    unreadable: [
      "Impossibile leggere il file",
      "Forse è una cartella, o è stato spostato o modificato. Lo scelga di nuovo.",
    ],
    tooLarge: [
      "Il file è troppo grande",
      "I limiti sono in fondo alla pagina. Se è una e-mail, salvi solo l'allegato.",
    ],
    tooComplex: [
      "Leggere il file richiede troppo lavoro",
      `Ha molte più parti o dati compressi di un certificato. ${AGAIN}`,
    ],
    several: [
      "Ce n'è più di uno",
      "Sono stati forniti più file diversi, o questo ne contiene più di uno. Scelga quello giusto.",
    ],
    noProof: [
      "Nessun certificato o prova trovati",
      "Scelga il certificato PDF, il file di prova o l'e-mail a cui è allegato.",
    ],
    proofAsText: [
      "La prova è stata convertita in testo",
      `Una prova è un file binario, e questa è stata salvata come testo. ${AGAIN}`,
    ],
    isTrust: ["Questo è un file di fiducia", "Va al passo 1, e solo se proviene da una fonte di cui si fida."],
    isSealed: ["Questa è una e-mail sigillata", "Va al passo 3. Al passo 2 va il certificato o la prova."],
    isOpening: ["Questa è l'apertura di una e-mail", "Va al passo 3. Al passo 2 va il certificato o la prova."],
    noSealed: [
      "Nessuna e-mail sigillata trovata",
      "Scelga l'e-mail raccomandata com'è arrivata, il suo allegato message.fairpost o l'apertura.",
    ],
    notTrust: [
      "Questo non è un file di fiducia",
      "Un file di fiducia è un testo con la riga BEGIN FAIRPOST CLUSTER TRUST.",
    ],
    damagedTrust: ["Il file di fiducia è danneggiato", AGAIN],
    trustWithProof: [
      "Una prova non può garantire per sé stessa",
      "Questo file contiene un certificato o una prova, che vanno al passo 2. " +
        "Chieda il file di fiducia ai gestori del cluster.",
    ],
    outlook: ["Questo è un file di Outlook o Office", ATTACHMENT],
    zip: ["Questo è un archivio zip", "Lo estragga e scelga il file che contiene."],
    wrapped: [
      "L'e-mail è cifrata o impacchettata",
      `Il file usa S/MIME, PGP o winmail.dat di Outlook. ${ATTACHMENT} ` +
        "Estragga un file .p7m con il programma di firma.",
    ],
    pdfDamaged: ["Il PDF è danneggiato o ne manca la fine", AGAIN],
    pdfEncrypted: ["Il PDF è cifrato", `È stato salvato con una password o con restrizioni. ${AGAIN}`],
    pdfEncoding: [
      "Il PDF è stato salvato in un'altra forma",
      `I suoi allegati usano una codifica che questa pagina non legge. ${AGAIN}`,
    ],
    pdfWithoutProof: [
      "Questo PDF non contiene alcuna prova",
      "È un altro documento, o un certificato stampato, scansionato o esportato. " +
        `La sua pagina non prova nulla. ${AGAIN}`,
    ],
    pdfNested: [
      "A questo PDF ne è allegato un altro",
      "Lo apra in un lettore PDF, salvi il certificato allegato e scelga quello.",
    ],
    otherProof: ["Una delle prove non è valida", "Verifichi i file uno alla volta per sapere quale."],
    failure: [
      "Impossibile completare la verifica",
      "Questo non dice nulla sulla prova. Provi un browser recente o il comando fairpost verify.",
    ],
  },
};
