import type { Texts } from "./texts.ts";

const WHO = "quelle personne a répondu, ni qui détenait la clé de signature : une AC ne certifie qu'une adresse.";
const SENT = "que l'e-mail a été envoyé ou qu'il est arrivé.";
const UNSEEN = "ce que dit l'e-mail.";
const AGAIN = "Redemandez le fichier, et choisissez-le tel que vous l'avez reçu.";
const NOTHING = "La preuve a été modifiée ou falsifiée, et ne prouve rien.";
const ATTACHMENT = "Ouvrez-le dans votre messagerie, enregistrez la pièce jointe et choisissez celle-ci.";
const STEP_3 = "Ce fichier va à l'étape 3. L'étape 2 attend l'attestation ou la preuve.";

export const FRENCH: Texts = {
  locale: "fr-FR",
  moment: (weekday, date, clock) => `${weekday} ${date}, ${clock}`,
  timeZones:
    "UTC est le temps universel. Une attestation peut indiquer les mêmes instants dans un autre fuseau horaire.",
  fixed: {
    title: "Vérifier un e-mail recommandé",
    intro:
      "Cette page vérifie une attestation ou une preuve Fairpost sur votre appareil. Elle ne téléverse rien et " +
      "fonctionne hors ligne.",
    summaryOnly:
      "La page visible d'une attestation PDF n'est qu'un résumé, que n'importe qui pourrait imprimer. Seule " +
      "compte la preuve contenue dans le fichier, qui est vérifiée ici.",
    limits: "Tailles maximales : PDF 96 Mio, e-mail enregistré 160 Mio, preuve 9 Mio, fichier de confiance 12 Mio.",
    drop: "ou déposez le fichier ici",
    printTitle: "Vérification d'un e-mail recommandé",
    printNote:
      "Imprimé depuis la page de vérification Fairpost. Une impression n'est pas en soi une preuve : chacun peut " +
      "refaire la vérification avec les mêmes fichiers. « PDF » désigne ci-dessous le fichier vérifié.",
    trustTitle: "1. Les serveurs auxquels vous faites confiance",
    trustHelp:
      "Un fichier de confiance (cluster.trust) désigne le cluster, le groupe de serveurs qui décide des remises. " +
      "Obtenez-le de leurs exploitants, et non de la personne qui vous a remis l'attestation.",
    evidenceTitle: "2. L'attestation ou la preuve",
    evidenceHelp:
      "Une attestation PDF, un fichier de preuve, ou l'e-mail enregistré qui les contient. Choisissez ensemble " +
      "tous les fichiers relatifs à l'e-mail, par exemple certificate.pdf et discloses-letter_posting.pdf.",
    mailTitle: "3. L'e-mail scellé ou son ouverture (facultatif)",
    mailHelp: "Nécessaire seulement pour vérifier le contenu, si l'attestation ou la preuve ne contient pas l'e-mail.",
  },
  choose: {
    trust: "Choisir le fichier de confiance",
    evidence: "Choisir l'attestation ou la preuve",
    mail: "Choisir l'e-mail scellé ou l'ouverture",
  },
  remove: (name) => `Retirer ${name}`,
  working: "Vérification…",
  trust: {
    none: "Aucun cluster de confiance pour l'instant.",
    user: (file) => `Votre fichier de confiance ${file}`,
    provider: (host) =>
      host ? `Le prestataire qui fournit cette page, ${host}` : "Le prestataire dont provient cette copie de la page",
    providerAdvice: "Pour ne pas dépendre de ce prestataire, choisissez votre propre fichier de confiance.",
  },
  status: { valid: "La preuve est valide", invalid: "La preuve n'est pas valide", unchecked: "Non vérifié" },
  outcomes: {
    released: {
      heading: "Remis",
      sentence: (from, to) =>
        `${to} a accepté cet e-mail de ${from} avant l'échéance, selon un accusé de réception signé au nom du ` +
        "destinataire.",
      time: "Accepté",
      notProved: ["que quelqu'un a lu l'e-mail ou en approuve le contenu;", WHO],
    },
    refused: {
      heading: "Refusé",
      sentence: (from, to) =>
        `${to} a refusé cet e-mail de ${from}, selon un refus signé au nom du destinataire. Le cluster n'en ` +
        "libérera pas la clé.",
      time: "Refusé",
      notProved: ["que le destinataire en connaissait le contenu;", WHO],
    },
    withdrawn: {
      heading: "Retiré",
      sentence: (from, to) =>
        `Cet e-mail de ${from} à ${to} a été retiré avec la clé de l'expéditeur avant d'être accepté. ` +
        "Un prestataire retire aussi un e-mail qu'il ne peut pas distribuer : voir l'attestation.",
      time: "Retiré",
      notProved: ["pourquoi il a été retiré;", SENT],
    },
    expired: {
      heading: "Non accepté dans le délai",
      sentence: (from, to) =>
        `Aucune acceptation de cet e-mail de ${from} à ${to} n'a été enregistrée avant l'échéance.`,
      time: "Expiration enregistrée",
      notProved: [SENT],
    },
    fraud: {
      heading: "Fraude de l'expéditeur",
      sentence: (from, to) =>
        `${to} a accepté cet e-mail à temps, mais ${from} avait scellé autre chose que le contenu signé.`,
      time: "Accepté",
      notProved: ["qu'un contenu est parvenu au destinataire;", "que l'expéditeur a agi volontairement."],
    },
    posting: {
      heading: "Signé et horodaté",
      sentence: (from, to) =>
        `Cet e-mail signé de ${from} à ${to} existait à la date ci-dessous. Cela ne prouve pas qu'il a été envoyé.`,
      time: "Existait au plus tard le",
      notProved: [SENT, UNSEEN],
    },
  },
  notProved: {
    html:
      "que chaque mot a été montré au destinataire : l'e-mail contient du HTML, dont un autre programme ou une " +
      "ancienne passerelle a pu masquer des mots.",
    owners: "que les serveurs et les AC ont des propriétaires distincts.",
    content: UNSEEN,
    opened: "que l'e-mail scellé aurait révélé ce contenu.",
  },
  methods: {
    "email-code": "un code envoyé à la même boîte",
    passphrase: "une phrase secrète de l'expéditeur",
    "sms-code": "un code envoyé par SMS",
    "openid-connect": "une connexion OpenID Connect",
    program: "une clé d'API (un programme a répondu, et non une personne)",
  },
  accepted: "Accepté ; contenu non vérifié",
  content: {
    shown: "Vérifié : l'e-mail ouvert est exactement celui que l'expéditeur a signé.",
    committed: "Vérifié avec l'ouverture : c'est exactement l'e-mail que l'expéditeur a signé.",
    absent: "Non vérifié. Choisissez l'e-mail scellé à l'étape 3 pour voir ce qui a été remis.",
    locked: "Non vérifié : cette preuve n'ouvre pas l'e-mail. Chaque partie peut en fournir une qui l'ouvre.",
    shut:
      "Non affiché. Pour voir ce que l'expéditeur a signé, choisissez discloses-letter_posting.pdf ou " +
      "discloses-letter_message.opening à l'étape 3.",
    fraud: "L'e-mail scellé ne contient pas ce que l'expéditeur a signé.",
    posted: "L'e-mail scellé est celui qui a été horodaté. Une preuve de dépôt ne l'ouvre pas.",
    postedUnseen: "Une preuve de dépôt ne montre pas le contenu.",
  },
  misconduct: {
    heading: "Manquement d'un serveur",
    one: "Ce serveur a signé deux déclarations contradictoires. Un serveur honnête ne le fait jamais.",
    several: (least) =>
      `Au moins ${least} serveurs ont signé deux décisions différentes sur un même e-mail. La preuve ne les nomme ` +
      "pas.",
    notProved: ["qu'un e-mail a été remis."],
  },
  labels: {
    from: "De",
    to: "À",
    number: "Numéro de l'envoi",
    cc: "Copie",
    date: "Date",
    subject: "Objet",
    content: "Contenu",
    deadline: "Échéance",
    sealed: "Scellé, selon l'horloge de l'expéditeur",
    senderCa: "Expéditeur identifié par",
    recipientCa: "Destinataire identifié par",
    method: "Authentifié, selon l'AC du destinataire, par",
    verifiedName: "Nom, selon cette AC",
    servers: "Signé par",
    cluster: "Cluster de confiance",
    clusterId: "ID du cluster",
    trustSource: "Source de la confiance",
    exchange: "ID de l'échange",
    size: "Taille de l'e-mail",
    sha256: "SHA-256 de l'e-mail",
    culprit: "Serveur",
    about: "Les deux portent sur",
    first: "Une déclaration",
    second: "L'autre",
    file: "Fichier",
    claimedCluster: "La preuve désigne le cluster",
    basis: "Sur quoi repose ce résultat",
    notProved: "Ce qui n'est pas prouvé",
    details: "Détails techniques",
    print: "Imprimer comme pièce justificative",
    download: "Enregistrer l'e-mail (.eml)",
  },
  nobody: "personne : cette preuve ne contient aucune signature du destinataire",
  servers: (signed, all) => `${signed} serveurs sur ${all} :`,
  bytes: (count) => `${count} octets`,
  noSubject: "aucun, ou plusieurs",
  attachments: {
    label: "Pièce jointe",
    none: "aucune",
    unnamed: "sans nom",
    heading: "Pièces jointes",
    ambiguous:
      "Le format de l'e-mail étant irrégulier, le PDF et la commande « fairpost verify » peuvent indiquer d'autres " +
      "pièces jointes. Cela ne suffit pas à conclure à une altération.",
    save: (number) => `Enregistrer la pièce jointe ${number}`,
  },
  pictures: { label: "Image", unnamed: "intégrée au texte", save: (number) => `Enregistrer l'image ${number}` },
  letter: {
    heading: "L'e-mail signé par l'expéditeur",
    undelivered: "Non remis",
    unproved: "Remise non prouvée",
    signedOnly: "Il est prouvé que l'expéditeur a signé ce contenu, et non que le destinataire l'a reçu.",
    framed: "Les textes encadrés sont les propos de l'expéditeur, et non des constats de cette page.",
    unreadable:
      "L'e-mail a trop de parties ou un en-tête trop long : ni son texte ni ses pièces jointes ne sont affichés. " +
      "Enregistrez-le et ouvrez-le dans une messagerie.",
    ambiguous:
      "Le format de cet e-mail est irrégulier : le destinataire a peut-être vu un autre texte ou d'autres pièces " +
      "jointes. Si le contenu est contesté, faites examiner l'e-mail enregistré par un expert.",
    versions:
      "L'e-mail contient d'autres versions de son texte, qui peuvent différer. Elles figurent parmi les fichiers " +
      "ci-dessous. Depuis Fairpost 0.9.0, elles ne sont pas affichées au destinataire. Une passerelle plus ancienne" +
      " ou une messagerie a pu les afficher.",
    links: "Les liens du texte mènent à :",
    gap: "lignes vides",
    incomplete:
      "Certaines parties sont seulement nommées ci-dessous. Pour les voir, enregistrez l'e-mail et ouvrez-le dans " +
      "une messagerie.",
    illegible:
      "Certains mots du texte suivant sont hors de la feuille, coupés ou superposés. Le destinataire ne les a peut- " +
      "être pas vus. Les textes entièrement hors de la feuille sont omis ici aussi.",
    header: "En-tête, tel qu'écrit par l'expéditeur",
    text: "Texte de l'expéditeur",
    plain: "Texte brut",
    noText: "Aucun texte.",
    omitted: "Non affiché",
    end: "Fin du texte de l'expéditeur.",
  },
  omissions: {
    tnef: "Un paquet Outlook (TNEF), qui peut contenir un autre texte et des fichiers.",
    rtf: "Un texte mis en forme (RTF).",
    smime: "Un paquet signé ou chiffré (S/MIME), qui peut contenir un autre texte et des fichiers.",
    encrypted: "Un contenu chiffré.",
    calendar: "Une entrée d'agenda, qui a son propre texte.",
    message: "Un message inclus, qui peut contenir un autre texte et des fichiers.",
    picture: "Une image, qui peut contenir du texte.",
    other: "Un fichier que cette page n'affiche pas.",
    encoding: "Son encodage est endommagé ou non pris en charge. La partie est enregistrée sans décodage.",
    binary: "Des données que cette page ne peut pas lire comme texte.",
    tooLong: "Un texte trop long ou trop complexe pour cette page.",
  },
  remarks: {
    html:
      "Le texte suivant est du HTML, filtré comme sur la page du destinataire depuis Fairpost 0.10.0. Cette page " +
      "ignore où le destinataire l'a lu. Une passerelle plus ancienne ou une messagerie a pu afficher d'autres " +
      "mots, ou placer des chiffres dans d'autres lignes et colonnes. Un expéditeur peut aussi cacher des mots à un " +
      "type de navigateur. En cas de contestation, ouvrez cette page sur un appareil du même type que celui du " +
      "destinataire.",
    columns:
      "Une messagerie ou une passerelle antérieure à Fairpost 0.10.0 a pu afficher le texte suivant dans " +
      "une police où ses colonnes sont décalées.",
    charset: "Le jeu de caractères du texte suivant est incertain. Le destinataire a peut-être vu d'autres caractères.",
    direction:
      "Le texte suivant contient des caractères invisibles, notés [U+…], qui peuvent inverser l'ordre des lettres " +
      "et des chiffres.",
    encodedBlock:
      "Le texte suivant semble contenir un fichier encodé (uuencode ou PGP), dès la ligne avec « begin ». Il " +
      "n'est pas décodé ici. Le destinataire a peut-être vu un fichier à la place de ces lignes.",
    file: "Une messagerie peut ne proposer le texte suivant que comme fichier, ou l'omettre.",
    long: "L'e-mail est très long. Le destinataire a peut-être dû le télécharger pour voir tout le texte suivant.",
    stray:
      "Le texte suivant se trouve hors des parties de l'e-mail. " +
      "Un logiciel de messagerie ne l'affiche normalement pas.",
  },
  alternatives: {
    label: "Autre version",
    unnamed: "Non affichée sur la page du destinataire depuis Fairpost 0.9.0",
    save: (number) => `Enregistrer la version ${number}`,
  },
  seal: {
    unauthenticated: "Les pages visibles ne sont pas authentifiées",
    none: "Le PDF n'a pas de cachet",
    unsupported: "Le cachet du PDF ne peut pas être vérifié ici",
    broken: "Le PDF a été modifié après l'apposition du cachet",
    advice:
      "N'importe qui a pu en modifier les pages. Fiez-vous seulement à ce qui est affiché ici, qui provient de la " +
      "preuve qu'il contient.",
    intact: "Les pages du PDF sont inchangées depuis l'apposition du cachet au nom de :",
    askForOriginal: "Ne vous fiez ni à ses pages ni aux fichiers qu’il contient. Demandez le certificat original.",
    revisionIntact: "La version cachetée est intacte",
    amended: "Le cachet ne couvre pas les ajouts ultérieurs",
    additions:
      "Un élément a été ajouté au PDF après le cachet, par exemple une signature, un horodatage ou un " +
      "commentaire. Cela peut changer ce que montrent ses pages. Ce résultat provient de la version cachetée au " +
      "nom de :",
    save: "Enregistrer la version cachetée",
    unverified:
      "Ce nom n'est pas vérifié : chacun peut créer un cachet sous n'importe quel nom. Vérifiez le cachet dans un " +
      "lecteur PDF. Si les pages diffèrent de ce qui est affiché ici, fiez-vous à ce résultat.",
    age:
      "Non vérifiés ici : l'expiration ou la révocation du cachet, son horodatage et ses renouvellements. La " +
      "commande « fairpost verify » indique jusqu'à quand le cachet peut être validé. La preuve n'expire pas avec " +
      "le cachet.",
  },
  reliance: {
    heading: "Les autorités de certification (AC) sur lesquelles repose cette preuve",
    couldSign: (address) => `Son exploitant aurait pu signer au nom de ${address}.`,
    any: "Elle peut certifier toute adresse.",
    operator: (id) => `Elle désigne ${id} comme son exploitant.`,
    only: (domains) => `Elle ne peut certifier que ${domains}.`,
    caution: "Attention",
    bypassed: (domain) => `Le cluster a une AC propre à ${domain}, qui n'a pas été utilisée.`,
    same: "Une seule AC a identifié les deux parties. Son exploitant aurait pu produire cette preuve seul.",
    confirmer: "Confirmé par",
    confirmed: "Ce second prestataire déclare avoir vérifié la boîte du destinataire et reçu la même réponse le",
    revocation: "Une éventuelle révocation de son certificat n'est pas vérifiée.",
    unconfirmed: "Aucun second prestataire ne l'a confirmé.",
    invalid: "La preuve contient une confirmation qui ne compte pas :",
  },
  causes: {
    trust: ["Les serveurs qui ont décidé sont inconnus", `La preuve n'indique pas les membres du cluster. ${NOTHING}`],
    nro: [
      "La signature de l'expéditeur n'est pas valide",
      `Sa signature, son certificat ou ses conditions échouent à la vérification. ${NOTHING}`,
    ],
    evidence: ["L'accusé de réception, le refus ou le retrait n'est pas valide", NOTHING],
    votes: [
      "Les votes des serveurs ne sont pas valides",
      `Ils ne montrent pas qu'assez de serveurs ont enregistré cette décision. ${NOTHING}`,
    ],
    token: [
      "La signature du cluster n'est pas valide",
      `Le cluster n'a pas signé cette décision sur cet e-mail. ${NOTHING}`,
    ],
    opening: [
      "L'e-mail scellé ne correspond pas à la preuve",
      `L'un des deux est endommagé, ou ils ne vont pas ensemble. ${AGAIN}`,
    ],
    commitment: [
      "L'ouverture ne correspond pas à la preuve",
      "Elle concerne un autre e-mail, ou a été modifiée ou tronquée.",
    ],
    otherPosting: [
      "La preuve de dépôt de l'attestation n'est pas valide",
      `Elle est endommagée, ou concerne un autre e-mail. ${AGAIN}`,
    ],
    damagedProof: [
      "La preuve est endommagée",
      `Elle est incomplète, modifiée, ou a été convertie comme un fichier texte. ${AGAIN}`,
    ],
    otherCluster: [
      "La preuve provient d'un autre cluster",
      "Vous ne faites pas confiance aux serveurs qu'elle désigne, et chacun peut installer des serveurs. Si vous " +
        "avez des raisons de vous y fier, demandez le fichier de confiance à leurs exploitants.",
    ],
    noTrust: [
      "Un fichier de confiance est nécessaire",
      "Choisissez-en un à l'étape 1. La preuve désigne son cluster, mais cela ne suffit pas : un faussaire " +
        "pourrait aussi en désigner un.",
    ],
    otherMail: [
      "L'e-mail scellé n'est pas celui de la preuve",
      "C'est un autre e-mail, ou il a été modifié ou tronqué.",
    ],
    garbage: [
      "L'e-mail ne contient pas ce que l'expéditeur a signé",
      "L'expéditeur a scellé autre chose : ce n'est donc pas une preuve de remise.",
    ],
    noFraud: ["L'allégation de fraude est fausse", "L'e-mail contient exactement ce que l'expéditeur a signé."],
    fraudUnseen: [
      "L'e-mail scellé est nécessaire",
      "Ce fichier allègue une fraude de l'expéditeur. Choisissez l'e-mail scellé à l'étape 3.",
    ],
    posting: ["Les confirmations des serveurs ne sont pas valides", NOTHING],
    misconduct: [
      "Aucun manquement n'est prouvé",
      "Les déclarations ne sont pas authentiques, ou ne se contredisent pas.",
    ],
    empty: ["Le fichier est vide", AGAIN],
    unreadable: [
      "Le fichier est illisible",
      "C'est peut-être un dossier, ou il a été déplacé ou modifié. Choisissez-le à nouveau.",
    ],
    tooLarge: [
      "Le fichier est trop volumineux",
      "Les limites figurent en bas de page. S'il s'agit d'un e-mail, enregistrez la pièce jointe seule.",
    ],
    tooComplex: [
      "Le fichier est trop complexe",
      `Il contient bien plus de parties ou de données compressées qu'une attestation. ${AGAIN}`,
    ],
    several: [
      "Il y en a plusieurs",
      "Plusieurs fichiers différents ont été fournis, ou se trouvent dans celui-ci. Choisissez le bon.",
    ],
    noProof: [
      "Aucune attestation ni preuve n'a été trouvée",
      "Choisissez l'attestation PDF, le fichier de preuve, ou l'e-mail qui les contient.",
    ],
    proofAsText: [
      "La preuve a été convertie en texte",
      `Une preuve est un fichier binaire, et celle-ci a été enregistrée ou encodée comme texte. ${AGAIN}`,
    ],
    isTrust: [
      "Ceci est un fichier de confiance",
      "Il va à l'étape 1, et seulement s'il provient d'une source à laquelle vous vous fiez.",
    ],
    isSealed: ["Ceci est un e-mail scellé", STEP_3],
    isOpening: ["Ceci est l'ouverture d'un e-mail", STEP_3],
    noSealed: [
      "Aucun e-mail scellé n'a été trouvé",
      "Choisissez l'e-mail recommandé tel qu'il est arrivé, sa pièce jointe message.fairpost, ou l'ouverture.",
    ],
    notTrust: [
      "Ceci n'est pas un fichier de confiance",
      "Un fichier de confiance est un texte avec la ligne BEGIN FAIRPOST CLUSTER TRUST.",
    ],
    damagedTrust: ["Le fichier de confiance est endommagé", AGAIN],
    trustWithProof: [
      "Une preuve ne peut pas se garantir elle-même",
      "Ce fichier contient une attestation ou une preuve, qui va à l'étape 2. Demandez le fichier de confiance " +
        "aux exploitants du cluster.",
    ],
    outlook: ["Ceci est un fichier Outlook ou Office", ATTACHMENT],
    zip: ["Ceci est une archive zip", "Décompressez-la, et choisissez le fichier qu'elle contient."],
    wrapped: [
      "L'e-mail est chiffré ou encapsulé",
      `Il utilise S/MIME, PGP ou le winmail.dat d'Outlook. ${ATTACHMENT} Extrayez un fichier .p7m avec votre ` +
        "logiciel de signature.",
    ],
    pdfDamaged: ["Le PDF est endommagé ou tronqué", AGAIN],
    pdfEncrypted: ["Le PDF est chiffré", `Il a été enregistré avec un mot de passe ou des restrictions. ${AGAIN}`],
    pdfEncoding: [
      "Le PDF a été enregistré sous une autre forme",
      `Ses pièces jointes utilisent un encodage que cette page ne lit pas. ${AGAIN}`,
    ],
    pdfWithoutProof: [
      "Ce PDF ne contient aucune preuve",
      "C'est un autre document, ou une attestation imprimée, numérisée ou exportée. Sa page ne prouve rien. " + AGAIN,
    ],
    pdfNested: [
      "Un autre PDF est joint à celui-ci",
      "Ouvrez-le dans un lecteur PDF, enregistrez l'attestation jointe et choisissez celle-ci.",
    ],
    otherProof: ["L'une des preuves n'est pas valide", "Vérifiez les fichiers un par un pour savoir laquelle."],
    failure: [
      "La vérification n'a pas pu aboutir",
      "Cela ne dit rien de la preuve. Essayez un navigateur récent, ou la commande fairpost verify.",
    ],
  },
};
