import type { Texts } from "./texts.ts";

const WHO = "qué persona respondió ni quién tenía la clave de firma: una AC solo certifica una dirección.";
const SENT = "que el correo se enviara o llegara.";
const UNSEEN = "lo que dice el correo.";
const AGAIN = "Pida de nuevo el archivo y elíjalo tal como llegó.";
const NOTHING = "La prueba fue alterada o falsificada, y no prueba nada.";
const ATTACHMENT = "Ábralo en su programa de correo, guarde el adjunto y elija ese archivo.";
const STEP_3 = "Corresponde al paso 3. El paso 2 es para el certificado o la prueba.";

export const SPANISH: Texts = {
  locale: "es-ES",
  moment: (weekday, date, clock) => `${weekday}, ${date}, ${clock}`,
  timeZones: "UTC es el tiempo universal. Un certificado puede indicar los mismos instantes en otra zona horaria.",
  fixed: {
    title: "Verificar un correo electrónico certificado",
    intro:
      "Esta página verifica un certificado o una prueba de Fairpost en su dispositivo. No sube nada y funciona " +
      "sin conexión.",
    summaryOnly:
      "La página visible de un certificado PDF es solo un resumen, y cualquiera podría imprimir una igual. Lo que " +
      "cuenta es la prueba incluida en el archivo, que se verifica aquí.",
    limits: "Tamaños máximos: PDF 96 MiB, correo guardado 160 MiB, prueba 9 MiB, archivo de confianza 12 MiB.",
    drop: "o arrastre el archivo aquí",
    printTitle: "Verificación de un correo electrónico certificado",
    printNote:
      "Impreso desde la página de verificación de Fairpost. Una copia impresa no es en sí una prueba: cualquiera " +
      "puede repetir la verificación con los mismos archivos. «PDF» designa aquí el archivo verificado.",
    trustTitle: "1. En qué servidores confía",
    trustHelp:
      "Un archivo de confianza (cluster.trust) identifica el clúster, el grupo de servidores que decide sobre las " +
      "entregas. Pídalo a sus operadores, no a quien le dio el certificado.",
    evidenceTitle: "2. El certificado o la prueba",
    evidenceHelp:
      "Un certificado PDF, un archivo de prueba o el correo guardado que lo lleva adjunto. Elija a la vez todos " +
      "los archivos relativos al correo, como certificate.pdf y discloses-letter_posting.pdf.",
    mailTitle: "3. El correo sellado o su apertura (opcional)",
    mailHelp: "Solo hace falta para verificar el contenido, si el certificado o la prueba no incluye el correo.",
  },
  choose: {
    trust: "Elegir archivo de confianza",
    evidence: "Elegir certificado o prueba",
    mail: "Elegir correo sellado o apertura",
  },
  remove: (name) => `Quitar ${name}`,
  working: "Verificando…",
  trust: {
    none: "Todavía no hay ningún clúster de confianza.",
    user: (file) => `Su archivo de confianza ${file}`,
    provider: (host) =>
      host ? `El proveedor que ofrece esta página, ${host}` : "El proveedor del que procede esta copia de la página",
    providerAdvice: "Para no depender de este proveedor, elija su propio archivo de confianza.",
  },
  status: { valid: "La prueba es válida", invalid: "La prueba no es válida", unchecked: "Sin verificar" },
  outcomes: {
    released: {
      heading: "Entregado",
      sentence: (from, to) =>
        `${to} aceptó este correo de ${from} dentro del plazo, según un acuse de recibo firmado en nombre del ` +
        "destinatario.",
      time: "Aceptado",
      notProved: ["que alguien haya leído el correo o esté de acuerdo con él;", WHO],
    },
    refused: {
      heading: "Rechazado",
      sentence: (from, to) =>
        `${to} rechazó este correo de ${from}, según un rechazo firmado en nombre del destinatario. El clúster no ` +
        "liberará su clave.",
      time: "Rechazado",
      notProved: ["que el destinatario conociera el contenido;", WHO],
    },
    withdrawn: {
      heading: "Retirado",
      sentence: (from, to) =>
        `Este correo de ${from} a ${to} se retiró con la clave del remitente antes de ser aceptado. ` +
        "Un proveedor también retira un correo que no puede entregar: véase el certificado.",
      time: "Retirado",
      notProved: ["por qué se retiró;", SENT],
    },
    expired: {
      heading: "No aceptado a tiempo",
      sentence: (from, to) => `No se registró ninguna aceptación de este correo de ${from} a ${to} dentro del plazo.`,
      time: "Vencimiento registrado",
      notProved: [SENT],
    },
    fraud: {
      heading: "Fraude del remitente",
      sentence: (from, to) =>
        `${to} aceptó este correo a tiempo, pero ${from} había sellado algo distinto de lo que firmó.`,
      time: "Aceptado",
      notProved: ["que algún contenido llegara al destinatario;", "que el remitente lo hiciera a propósito."],
    },
    posting: {
      heading: "Firmado y con sello de tiempo",
      sentence: (from, to) =>
        `Este correo firmado de ${from} a ${to} existía en la fecha indicada abajo. Eso no prueba que se enviara.`,
      time: "Existía a más tardar",
      notProved: [SENT, UNSEEN],
    },
  },
  notProved: {
    html:
      "que al destinatario se le mostraran todas las palabras: el correo contiene HTML, en el que otro programa" +
      " o una pasarela más antigua puede haber ocultado palabras.",
    owners: "que los servidores y las AC tengan propietarios distintos.",
    content: UNSEEN,
    opened: "que el correo sellado habría mostrado este contenido.",
  },
  methods: {
    "email-code": "un código enviado al mismo buzón",
    passphrase: "una frase de contraseña del remitente",
    "sms-code": "un código enviado por SMS",
    "openid-connect": "un inicio de sesión con OpenID Connect",
    program: "una clave de API: respondió un programa, no una persona",
  },
  accepted: "Aceptado; contenido sin verificar",
  content: {
    shown: "Verificado: el correo abierto es exactamente el que firmó el remitente.",
    committed: "Verificado con la apertura: este es exactamente el correo que firmó el remitente.",
    absent: "Sin verificar. Elija el correo sellado en el paso 3 para ver qué se entregó.",
    locked: "Sin verificar: esta prueba no abre el correo. Cualquiera de las partes puede aportar una que lo abra.",
    shut:
      "No se muestra. Para ver lo que firmó el remitente, elija discloses-letter_posting.pdf o " +
      "discloses-letter_message.opening en el paso 3.",
    fraud: "El correo sellado no contiene lo que firmó el remitente.",
    posted: "El correo sellado es el que recibió el sello de tiempo. Una prueba de depósito no lo abre.",
    postedUnseen: "Una prueba de depósito no muestra el contenido.",
  },
  misconduct: {
    heading: "Conducta indebida de un servidor",
    one: "Este servidor firmó dos declaraciones contradictorias. Un servidor honesto nunca lo hace.",
    several: (least) =>
      `Al menos ${least} servidores firmaron dos decisiones distintas sobre un mismo correo. La prueba no los ` +
      "nombra.",
    notProved: ["que se entregara algún correo."],
  },
  labels: {
    from: "De",
    to: "Para",
    number: "Número de envío",
    cc: "Copia",
    date: "Fecha",
    subject: "Asunto",
    content: "Contenido",
    deadline: "Plazo",
    sealed: "Sellado, según el reloj del remitente",
    senderCa: "Remitente identificado por",
    recipientCa: "Destinatario identificado por",
    method: "Autenticado, según la AC del destinatario, mediante",
    verifiedName: "Nombre, según esa AC",
    servers: "Firmado por",
    cluster: "Clúster de confianza",
    clusterId: "ID del clúster",
    trustSource: "Origen de la confianza",
    exchange: "ID del intercambio",
    size: "Tamaño del correo",
    sha256: "SHA-256 del correo",
    culprit: "Servidor",
    about: "Ambas se refieren a",
    first: "Una declaración",
    second: "La otra",
    file: "Archivo",
    claimedCluster: "La prueba indica el clúster",
    basis: "En qué se basa",
    notProved: "Lo que no prueba",
    details: "Detalles técnicos",
    print: "Imprimir como anexo",
    download: "Guardar el correo (.eml)",
  },
  nobody: "nadie: esta prueba no contiene ninguna firma del destinatario",
  servers: (signed, all) => `${signed} de ${all} servidores:`,
  bytes: (count) => `${count} bytes`,
  noSubject: "ninguno, o más de uno",
  attachments: {
    label: "Adjunto",
    none: "ninguno",
    unnamed: "sin nombre",
    heading: "Adjuntos",
    ambiguous:
      "Como el formato del correo es irregular, el PDF y el comando «fairpost verify» pueden indicar otros " +
      "adjuntos. Eso no significa por sí solo que se haya alterado algo.",
    save: (number) => `Guardar el adjunto ${number}`,
  },
  pictures: { label: "Imagen", unnamed: "incrustada en el texto", save: (number) => `Guardar la imagen ${number}` },
  letter: {
    heading: "El correo que firmó el remitente",
    undelivered: "No entregado",
    unproved: "Entrega no probada",
    signedOnly: "Queda probado que el remitente firmó este contenido, no que el destinatario lo recibiera.",
    framed: "Los textos enmarcados son palabras del remitente, no conclusiones de esta página.",
    unreadable:
      "El correo tiene demasiadas partes o una cabecera demasiado larga, y no se muestran ni su texto ni sus " +
      "adjuntos. Guárdelo y ábralo en un programa de correo.",
    ambiguous:
      "El formato de este correo es irregular: el destinatario podría haber visto otro texto u otros adjuntos. Si se " +
      "discute su contenido, haga que un perito examine el correo guardado.",
    versions:
      "El correo contiene otras versiones de su texto, que pueden diferir. Figuran abajo, entre los archivos. Desde" +
      " Fairpost 0.9.0 no se muestran al destinatario. Una pasarela anterior o un programa de correo podría " +
      "haberlas mostrado.",
    links: "Los enlaces del texto llevan a:",
    gap: "líneas vacías",
    incomplete:
      "Algunas partes solo se nombran abajo. Para verlas, guarde el correo y ábralo en un programa de correo.",
    illegible:
      "Algunas palabras del texto siguiente quedan fuera de la hoja, están cortadas o se superponen. El " +
      "destinatario podría no haberlas visto. Los textos que quedan totalmente fuera de la hoja también se omiten " +
      "aquí.",
    header: "Cabecera, tal como la escribió el remitente",
    text: "Texto del remitente",
    plain: "Texto sin formato",
    noText: "Sin texto.",
    omitted: "No se muestra",
    end: "Fin del texto del remitente.",
  },
  omissions: {
    tnef: "Un paquete de Outlook (TNEF), que puede contener otro texto y archivos.",
    rtf: "Un texto con formato (RTF).",
    smime: "Un paquete firmado o cifrado (S/MIME), que puede contener otro texto y archivos.",
    encrypted: "Contenido cifrado.",
    calendar: "Una entrada de calendario, con su propio texto.",
    message: "Un mensaje incluido, que puede contener otro texto y archivos.",
    picture: "Una imagen, que puede contener texto.",
    other: "Un archivo que esta página no muestra.",
    encoding: "Su codificación está dañada o no se admite. Se guarda sin descodificar.",
    binary: "Datos que esta página no puede leer como texto.",
    tooLong: "Un texto demasiado largo o complejo para esta página.",
  },
  remarks: {
    html:
      "El texto siguiente es HTML, filtrado como en la página del destinatario desde Fairpost 0.10.0. Esta página " +
      "no sabe dónde lo leyó el destinatario. Una pasarela anterior o un programa de correo podría haber mostrado " +
      "otras palabras, o colocado cifras en otras filas y columnas. Un remitente también puede ocultar palabras a " +
      "un tipo de navegador. Si eso se discute, abra esta página en un dispositivo del mismo tipo que el del " +
      "destinatario.",
    columns:
      "Un programa de correo o una pasarela anterior a Fairpost 0.10.0 podría haber mostrado el texto " +
      "siguiente con una letra en la que sus columnas no quedan alineadas.",
    charset:
      "El juego de caracteres del texto siguiente es incierto. El destinatario podría haber visto otros caracteres.",
    direction:
      "El texto siguiente contiene caracteres invisibles, indicados como [U+…], que pueden invertir el orden de " +
      "letras y cifras.",
    encodedBlock:
      "El texto siguiente parece contener un archivo codificado (uuencode o PGP), desde la línea con «begin». " +
      "Aquí no se descodifica. El destinatario podría haber visto un archivo en lugar de esas líneas.",
    file: "Un programa de correo puede ofrecer el texto siguiente solo como archivo, u omitirlo.",
    long: "El correo es muy largo. El destinatario quizá tuvo que descargarlo para ver todo el texto siguiente.",
    stray: "El texto siguiente está fuera de las partes del correo. Un programa de correo normalmente no lo muestra.",
  },
  alternatives: {
    label: "Otra versión",
    unnamed: "No se muestra en la página del destinatario desde Fairpost 0.9.0",
    save: (number) => `Guardar la versión ${number}`,
  },
  seal: {
    unauthenticated: "Las páginas visibles no están autenticadas",
    none: "El PDF no tiene sello",
    unsupported: "El sello del PDF no se puede verificar aquí",
    broken: "El PDF se modificó después de sellarse",
    advice:
      "Cualquiera pudo modificar sus páginas. Confíe solo en lo que se muestra aquí, que procede de la prueba " +
      "incluida.",
    intact: "Las páginas del PDF no han cambiado desde que se sellaron en nombre de:",
    askForOriginal: "No confíe en sus páginas ni en los archivos que contiene. Solicite el certificado original.",
    revisionIntact: "La versión sellada está intacta",
    amended: "El sello no cubre lo añadido después",
    additions:
      "Se añadió algo al PDF después de sellarlo, como una firma, un sello de tiempo o un comentario. Eso puede " +
      "cambiar lo que muestran sus páginas. Este resultado procede de la versión sellada en nombre de:",
    save: "Guardar la versión sellada",
    unverified:
      "Este nombre no está verificado: cualquiera puede crear un sello con cualquier nombre. Compruebe el sello " +
      "en un lector de PDF. Si las páginas difieren de lo que se muestra aquí, confíe en este resultado.",
    age:
      "Aquí no se verifica si el sello caducó o fue revocado, ni su sello de tiempo ni sus renovaciones. El " +
      "comando «fairpost verify» indica hasta cuándo se puede validar el sello. La prueba no caduca con el sello.",
  },
  reliance: {
    heading: "Las autoridades de certificación (AC) en que se basa esta prueba",
    couldSign: (address) => `Su operador podría haber firmado en nombre de ${address}.`,
    any: "Puede certificar cualquier dirección.",
    operator: (id) => `Indica a ${id} como su operador.`,
    only: (domains) => `Solo puede certificar ${domains}.`,
    caution: "Atención",
    bypassed: (domain) => `El clúster tiene una AC específica para ${domain}, que no se utilizó.`,
    same: "Una sola AC identificó a ambas partes. Su operador podría haber creado esta prueba por sí solo.",
    confirmer: "Confirmado por",
    confirmed:
      "Este segundo proveedor declara haber comprobado el buzón del destinatario y recibido la misma respuesta el",
    revocation: "No se comprueba si su certificado fue revocado.",
    unconfirmed: "Ningún segundo proveedor lo ha confirmado.",
    invalid: "La prueba contiene una confirmación que no cuenta:",
  },
  causes: {
    trust: ["Se desconocen los servidores que decidieron", `La prueba no indica los miembros del clúster. ${NOTHING}`],
    nro: [
      "La firma del remitente no es válida",
      `Su firma, su certificado o sus condiciones no superan la verificación. ${NOTHING}`,
    ],
    evidence: ["El acuse de recibo, el rechazo o la retirada no es válido", NOTHING],
    votes: [
      "Los votos de los servidores no son válidos",
      `No muestran que suficientes servidores registraran esta decisión. ${NOTHING}`,
    ],
    token: ["La firma del clúster no es válida", `El clúster no firmó esta decisión sobre este correo. ${NOTHING}`],
    opening: ["El correo sellado no corresponde a la prueba", `Uno de los dos está dañado, o no van juntos. ${AGAIN}`],
    commitment: ["La apertura no corresponde a la prueba", "Es de otro correo, o fue alterada o está incompleta."],
    otherPosting: [
      "La prueba de depósito del certificado no es válida",
      `Está dañada o se refiere a otro correo. ${AGAIN}`,
    ],
    damagedProof: [
      "La prueba está dañada",
      `Está incompleta, fue alterada o se convirtió como un archivo de texto. ${AGAIN}`,
    ],
    otherCluster: [
      "La prueba es de otro clúster",
      "Usted no confía en los servidores que indica, y cualquiera puede instalar servidores. Si tiene motivos " +
        "para confiar en ellos, pida el archivo de confianza a sus operadores.",
    ],
    noTrust: [
      "Hace falta un archivo de confianza",
      "Elija uno en el paso 1. La prueba indica su propio clúster, pero eso no basta: un falsificador también " +
        "podría indicar uno.",
    ],
    otherMail: ["El correo sellado no es el de la prueba", "Es otro correo, o fue alterado o está incompleto."],
    garbage: [
      "El correo no contiene lo que firmó el remitente",
      "El remitente selló otra cosa, por lo que esto no prueba la entrega.",
    ],
    noFraud: ["La acusación de fraude es falsa", "El correo contiene exactamente lo que firmó el remitente."],
    fraudUnseen: [
      "Hace falta el correo sellado",
      "Este archivo alega un fraude del remitente. Elija el correo sellado en el paso 3.",
    ],
    posting: ["Las confirmaciones de los servidores no son válidas", NOTHING],
    misconduct: ["No se prueba ninguna conducta indebida", "Las declaraciones no son auténticas o no se contradicen."],
    empty: ["El archivo está vacío", AGAIN],
    unreadable: ["No se puede leer el archivo", "Puede ser una carpeta, o se movió o modificó. Elíjalo de nuevo."],
    tooLarge: [
      "El archivo es demasiado grande",
      "Los límites figuran al pie de esta página. Si es un correo, guarde solo el adjunto.",
    ],
    tooComplex: [
      "El archivo es demasiado complejo",
      `Tiene muchas más partes o datos comprimidos que un certificado. ${AGAIN}`,
    ],
    several: [
      "Hay más de uno",
      "Se eligieron varios archivos distintos, o este contiene varios. Elija el que corresponda.",
    ],
    noProof: [
      "No se encontró ningún certificado ni prueba",
      "Elija el certificado PDF, el archivo de prueba o el correo que lo lleva adjunto.",
    ],
    proofAsText: [
      "La prueba se convirtió en texto",
      `Una prueba es un archivo binario, y esta se guardó o codificó como texto. ${AGAIN}`,
    ],
    isTrust: [
      "Esto es un archivo de confianza",
      "Corresponde al paso 1, y solo si procede de una fuente en la que confía.",
    ],
    isSealed: ["Esto es un correo sellado", STEP_3],
    isOpening: ["Esto es la apertura de un correo", STEP_3],
    noSealed: [
      "No se encontró ningún correo sellado",
      "Elija el correo certificado tal como llegó, su adjunto message.fairpost o la apertura.",
    ],
    notTrust: [
      "Esto no es un archivo de confianza",
      "Un archivo de confianza es un texto con la línea BEGIN FAIRPOST CLUSTER TRUST.",
    ],
    damagedTrust: ["El archivo de confianza está dañado", AGAIN],
    trustWithProof: [
      "Una prueba no puede avalarse a sí misma",
      "Este archivo contiene un certificado o una prueba, que corresponde al paso 2. Pida el archivo de confianza " +
        "a los operadores del clúster.",
    ],
    outlook: ["Esto es un archivo de Outlook u Office", ATTACHMENT],
    zip: ["Esto es un archivo zip", "Descomprímalo y elija el archivo que contiene."],
    wrapped: [
      "El correo está cifrado o empaquetado",
      `Usa S/MIME, PGP o el winmail.dat de Outlook. ${ATTACHMENT} Extraiga un archivo .p7m con su programa de ` +
        "firma.",
    ],
    pdfDamaged: ["El PDF está dañado o le falta el final", AGAIN],
    pdfEncrypted: ["El PDF está cifrado", `Se guardó con contraseña o con restricciones. ${AGAIN}`],
    pdfEncoding: [
      "El PDF se guardó de otra forma",
      `Sus adjuntos usan una codificación que esta página no lee. ${AGAIN}`,
    ],
    pdfWithoutProof: [
      "Este PDF no contiene ninguna prueba",
      `Es otro documento, o un certificado impreso, escaneado o exportado. Su página no prueba nada. ${AGAIN}`,
    ],
    pdfNested: [
      "Este PDF lleva adjunto otro PDF",
      "Ábralo en un lector de PDF, guarde el certificado adjunto y elija ese archivo.",
    ],
    otherProof: ["Una de las pruebas no es válida", "Verifique los archivos uno por uno para saber cuál."],
    failure: [
      "No se pudo completar la verificación",
      "Esto no dice nada sobre la prueba. Pruebe con un navegador actual o con el comando fairpost verify.",
    ],
  },
};
