//! Italian.

use super::{Code, CodeMail, Decline, Ends, Faults, Look, Reading, Texts};

pub(super) const TEXTS: Texts = Texts {
    name: "Italiano",
    months: [
        "gennaio",
        "febbraio",
        "marzo",
        "aprile",
        "maggio",
        "giugno",
        "luglio",
        "agosto",
        "settembre",
        "ottobre",
        "novembre",
        "dicembre",
    ],
    date: "{day} {month} {year}, ore {time} (UTC)",
    spans: [["giorno", "giorni"], ["ora", "ore"], ["minuto", "minuti"]],
    remaining: "tra {span}",
    from: "Da",
    to: "A",
    copy: "Copia a",
    sent: "Inviata",
    until: "Si può accettare fino al",
    languages: "Lingua",
    footer: "Raccomandata elettronica con Fairpost",
    look: Look {
        title: "Ha una raccomandata elettronica",
        meaning: "Che cosa succede se accetta",
        you_read: "Può leggere subito il messaggio, salvarlo o farselo consegnare nella Sua casella di posta.",
        sender_proves: "{sender} riceve la prova che Lei lo ha accettato, con data e ora. Non si può tornare indietro.",
        nothing_yet: "Finora non è successo nulla: aprire questa pagina non conferma niente, e può anche rifiutare.",
        otherwise: "Se entro il termine non lo accetta e non lo rifiuta, il messaggio resta chiuso per sempre e {sender} ne viene informato.",
        accepted: "Ha accettato questo messaggio",
        read_again: "Può leggerlo di nuovo. Perché possa farlo soltanto Lei, prima Le inviamo un nuovo codice.",
        late: "Il termine per accettare questo messaggio è scaduto",
        late_help: "Si poteva accettare fino al {until}. Lo ha accettato prima e non è arrivata risposta? Allora si faccia inviare un codice e controlliamo.",
    },
    code: Code {
        first: "Confermi che è Lei",
        why: "Inviamo un codice di sei cifre a {recipient}. Con questo il messaggio non è ancora accettato.",
        send: "Invia il codice",
        second: "Inserisca il codice",
        label: "Codice ricevuto per e-mail (sei cifre)",
        hint: "Lo abbiamo inviato a {recipient}. Vale fino alle {time}.",
        accept: "Accetta e leggi",
        read: "Leggi il messaggio",
        ask: "Controlla",
        decline: "Rifiuta",
        missed: "Non è arrivato nessun codice? Guardi nella cartella dello spam o se ne faccia inviare uno nuovo. Allora vale soltanto quello nuovo.",
        again: "Invia un nuovo codice",
        missing: "Inserisca le sei cifre che trova nella nostra e-mail.",
        wrong: "Questo codice non è giusto. Inserisca quello della nostra e-mail più recente. Tentativi rimasti: {left}.",
        old: "Questo codice non è più valido. Se ne faccia inviare uno nuovo.",
        closed: "È stato inserito dieci volte un codice sbagliato. Per proteggere il Suo messaggio non si accettano codici fino alle {time}. Dopo torni su questa pagina e si faccia inviare un nuovo codice. Non è stato Lei? Allora qualcun altro conosce il link a questa pagina. Senza un codice dalla Sua casella nessuno può leggere o accettare il messaggio.",
        too_many: "In un'ora sono stati inviati cinque codici. Usi quello della nostra e-mail più recente, o se ne faccia inviare un altro dopo le {time}.",
        bounced: "Non è stato possibile consegnare a {recipient} l'e-mail con il codice. Controlli che la sua casella \
                  abbia spazio e accetti le nostre e-mail, poi si faccia inviare un nuovo codice.",
        unsent: "Al momento non è stato possibile inviare il codice. Non si è perso nulla: riprovi tra qualche minuto.",
    },
    decline: Decline {
        title: "Rifiutare definitivamente questo messaggio?",
        meaning: "Non potrà mai più leggerlo, e {sender} riceve la prova che Lei lo ha rifiutato. Non si può annullare.",
        sure: "Sì, rifiuta definitivamente",
        back: "No, torna indietro",
    },
    ends: Ends {
        expired: [
            "Questo messaggio non si può più aprire",
            "Si poteva accettare fino al {until}, e nessuno lo ha fatto. Se Le serve, chieda a {sender} di inviarlo di nuovo.",
        ],
        withdrawn: [
            "Questo messaggio è stato annullato",
            "{sender} lo ha annullato prima che fosse accettato. Non si può più aprire, e Lei non deve fare nulla.",
        ],
        undeliverable: [
            "Non è stato possibile consegnare questa raccomandata",
            "Un server di posta ha segnalato che l'invito non le è arrivato, perciò la raccomandata è stata ritirata \
             automaticamente e non si può più aprire. Se le serve, chieda a {sender} di inviarla di nuovo.",
        ],
        refused: [
            "Ha rifiutato questo messaggio",
            "Non si può più aprire, e {sender} ha la prova che Lei lo ha rifiutato. Se invece Le serve, chieda a {sender} di inviarlo di nuovo.",
        ],
    },
    faults: Faults {
        no_mail: [
            "Dietro questo link non c'è nessun messaggio",
            "Forse manca una parte del link: lo apra di nuovo dall'e-mail che ha ricevuto. Qui i messaggi si conservano solo per un tempo limitato. Se il Suo è vecchio, chieda al mittente di inviarlo di nuovo.",
        ],
        later: [
            "Non ha ancora funzionato. Riprovi",
            "I server che registrano la Sua risposta al momento non sono raggiungibili. Non si è perso nulla. Può premere di nuovo senza timore: la Sua risposta conta una volta sola.",
        ],
        try_again: "Riprova",
        undecided: [
            "Non è ancora deciso",
            "La Sua risposta è arrivata molto tardi, e i server stanno ancora accertando se vale. Riprovi tra qualche minuto.",
        ],
        identify: [
            "Confermi di nuovo che è Lei",
            "Dopo un codice il messaggio viene mostrato per un'ora. Si faccia inviare un nuovo codice. Ne ha appena inserito uno? Allora il Suo browser non conserva i cookie: li consenta per questa pagina.",
        ],
        elsewhere: [
            "Non è successo nulla",
            "La richiesta è arrivata da un altro sito. Apra il link dalla Sua e-mail e prosegua da lì.",
        ],
        certificate_rejected: [
            "Non è possibile rispondere a questa raccomandata",
            "Un certificato da cui dipende è stato revocato o non è più valido, perciò la sua risposta non è stata \
             registrata. Non dipende da lei e riprovare non serve. Chieda a {sender} di inviarla di nuovo.",
        ],
        foreign_key: [
            "Questa raccomandata non si può aprire qui",
            "È sigillata per una sua chiave che questo servizio non possiede. Apra l'allegato dell'invito con il \
             programma fairpost, oppure chieda a {sender} di inviarla di nuovo.",
        ],
        ours: [
            "Qualcosa qui non ha funzionato",
            "Non dipende da Lei, e il Suo messaggio non è perso. Riprovi tra qualche minuto. Se non cambia nulla, lo segnali a chi gestisce questo servizio.",
        ],
        fraud: [
            "Questo messaggio non contiene ciò che è stato firmato",
            "{sender} ha firmato un messaggio e ne ha chiuso un altro, perciò non si può mostrare. Non dipende da Lei, e si può provare. Chieda spiegazioni a {sender}.",
        ],
        fraud_proof: [
            "Conservare la prova",
            "Salvi entrambi i file. Con questi chiunque può verificare che cosa ha fatto {sender}, anche senza questa pagina, con il programma fairpost:",
        ],
        back: "Torna al messaggio",
    },
    read: Reading {
        no_subject: "(nessun oggetto)",
        text: "Testo del messaggio",
        pictures: "Le immagini da internet non vengono caricate: il mittente saprebbe quando e dove Lei legge.",
        alone: "Mostra il testo in una pagina a parte",
        cut: "Il testo è molto lungo, e se ne mostra solo l'inizio. Scarichi l'intero messaggio per leggerlo tutto.",
        empty: "Il messaggio non ha testo.",
        unreadable: "Questo messaggio non si può mostrare qui. Lo scarichi e lo apra con il Suo programma di posta.",
        files: "Allegati",
        file: "Allegato {number}",
        forwarded: "Messaggio inoltrato",
        keep: "Conservare il messaggio",
        whole: "Scarica l'intero messaggio",
        whole_help: "Come file (.eml) che i programmi di posta aprono.",
        deliver: "Consegna nella mia casella",
        deliver_help: "Lo inviamo a {recipient} come normale e-mail, con tutti gli allegati.",
        delivered: ["Il messaggio è in viaggio", "Tra poco sarà nella casella di {recipient}."],
        undelivered: [
            "Non è stato possibile inviare il messaggio",
            "È ancora qui. Riprovi tra qualche minuto, oppure lo scarichi.",
        ],
        leave: "Chiudi il messaggio",
        leave_help: "Anche qualcun altro usa questo computer? Allora chiuda il messaggio prima di andare.",
        left: ["Il messaggio è chiuso", "Per leggerlo di nuovo, apra il link dalla Sua e-mail."],
        to_mail: "Torna al messaggio",
    },
    mail: CodeMail {
        name: "Raccomandata elettronica",
        subject: "Il Suo codice per il messaggio di {sender}",
        text: "Il Suo codice: {code}\n\n\
               Lo inserisca nella pagina che lo ha chiesto:\n{link}\n\n\
               Vale 15 minuti e garantisce che la raccomandata elettronica di {sender} raggiunga Lei e nessun altro.\n\n\
               Non ha chiesto un codice? Allora non deve fare nulla. Non dia il codice a nessuno: con questo qualcuno potrebbe accettare il messaggio a Suo nome.\n",
    },
};
