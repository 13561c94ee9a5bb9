//! German. Titles have a hyphen in `E-Mail` at which no line ends.

use super::{Code, CodeMail, Decline, Ends, Faults, Look, Reading, Texts};

pub(super) const TEXTS: Texts = Texts {
    name: "Deutsch",
    months: [
        "Januar",
        "Februar",
        "März",
        "April",
        "Mai",
        "Juni",
        "Juli",
        "August",
        "September",
        "Oktober",
        "November",
        "Dezember",
    ],
    date: "{day}. {month} {year}, {time} Uhr (UTC)",
    spans: [["Tag", "Tagen"], ["Stunde", "Stunden"], ["Minute", "Minuten"]],
    remaining: "in {span}",
    from: "Von",
    to: "An",
    copy: "Kopie an",
    sent: "Gesendet",
    until: "Annehmen können Sie es bis",
    languages: "Sprache",
    footer: "Einschreiben per E-Mail mit Fairpost",
    look: Look {
        title: "Sie haben ein Einschreiben",
        meaning: "Was geschieht, wenn Sie es annehmen",
        you_read: "Sie können die E-Mail sofort lesen, speichern oder sich ins Postfach zustellen lassen.",
        sender_proves: "{sender} erhält einen Beleg, dass Sie sie angenommen haben, mit Datum und Uhrzeit. Das lässt sich nicht zurücknehmen.",
        nothing_yet: "Bisher ist nichts geschehen: Wer diese Seite öffnet, bestätigt damit nichts. Sie können auch ablehnen.",
        otherwise: "Wenn Sie die E-Mail bis zum Ende der Frist weder annehmen noch ablehnen, bleibt sie für immer verschlossen, und {sender} erfährt das.",
        accepted: "Sie haben diese E\u{2011}Mail angenommen",
        read_again: "Sie können sie noch einmal lesen. Damit nur Sie das können, schicken wir Ihnen zuerst einen neuen Code.",
        late: "Die Frist für diese E\u{2011}Mail ist vorbei",
        late_help: "Sie konnte bis {until} angenommen werden. Haben Sie sie vorher angenommen, und es kam keine Antwort? Dann lassen Sie sich einen Code schicken, und wir sehen nach.",
    },
    code: Code {
        first: "Zeigen Sie, dass Sie es sind",
        why: "Wir schicken einen Code mit sechs Ziffern an {recipient}. Damit ist die E-Mail noch nicht angenommen.",
        send: "Code schicken",
        second: "Geben Sie den Code ein",
        label: "Code aus der E-Mail (sechs Ziffern)",
        hint: "Wir haben ihn an {recipient} geschickt. Er gilt bis {time}.",
        accept: "Annehmen und lesen",
        read: "E-Mail lesen",
        ask: "Nachsehen",
        decline: "Ablehnen",
        missed: "Es kam kein Code? Sehen Sie im Spam-Ordner nach, oder lassen Sie sich einen neuen schicken. Dann gilt nur noch der neue.",
        again: "Neuen Code schicken",
        missing: "Geben Sie die sechs Ziffern ein, die in unserer E-Mail stehen.",
        wrong: "Dieser Code stimmt nicht. Geben Sie den aus unserer neuesten E-Mail ein. Versuche, die noch bleiben: {left}.",
        old: "Dieser Code gilt nicht mehr. Lassen Sie sich einen neuen schicken.",
        closed: "Zehnmal wurde ein falscher Code eingegeben. Zum Schutz Ihrer E-Mail wird bis {time} kein Code angenommen. Kommen Sie danach auf diese Seite zurück, und lassen Sie sich einen neuen schicken. Waren Sie das nicht? Dann kennt noch jemand den Link zu dieser Seite. Ohne einen Code aus Ihrem Postfach kann niemand die E-Mail lesen oder annehmen.",
        too_many: "In einer Stunde wurden fünf Codes verschickt. Nehmen Sie den aus unserer neuesten E-Mail, oder lassen Sie sich nach {time} einen weiteren schicken.",
        bounced: "Die E-Mail mit dem Code konnte nicht an {recipient} zugestellt werden. Prüfen Sie, ob Ihr Postfach \
                  Platz hat und unsere E-Mails annimmt, und lassen Sie sich dann einen neuen Code schicken.",
        unsent: "Der Code konnte gerade nicht verschickt werden. Es ist nichts verloren: Versuchen Sie es in ein paar Minuten noch einmal.",
    },
    decline: Decline {
        title: "Diese E\u{2011}Mail endgültig ablehnen?",
        meaning: "Sie können sie dann nie mehr lesen, und {sender} erhält einen Beleg, dass Sie abgelehnt haben. Das lässt sich nicht rückgängig machen.",
        sure: "Ja, endgültig ablehnen",
        back: "Nein, zurück",
    },
    ends: Ends {
        expired: [
            "Diese E\u{2011}Mail lässt sich nicht mehr öffnen",
            "Sie konnte bis {until} angenommen werden, und das hat niemand getan. Wenn Sie sie brauchen, bitten Sie {sender}, sie noch einmal zu schicken.",
        ],
        withdrawn: [
            "Diese E\u{2011}Mail wurde zurückgezogen",
            "{sender} hat sie zurückgezogen, bevor sie angenommen wurde. Sie lässt sich nicht mehr öffnen, und Sie müssen nichts tun.",
        ],
        undeliverable: [
            "Dieses Einschreiben konnte nicht zugestellt werden",
            "Ein Mailserver hat gemeldet, dass die Einladung Sie nicht erreicht hat. Deshalb wurde das Einschreiben \
             automatisch zurückgezogen und lässt sich nicht mehr öffnen. Wenn Sie es brauchen, bitten Sie {sender}, \
             es noch einmal zu schicken.",
        ],
        refused: [
            "Sie haben diese E\u{2011}Mail abgelehnt",
            "Sie lässt sich nicht mehr öffnen, und {sender} hat einen Beleg, dass Sie abgelehnt haben. Wenn Sie sie doch brauchen, bitten Sie {sender}, sie noch einmal zu schicken.",
        ],
    },
    faults: Faults {
        no_mail: [
            "Zu diesem Link gibt es keine E\u{2011}Mail",
            "Vielleicht fehlt ein Stück des Links: Öffnen Sie ihn noch einmal aus der E-Mail, die Sie bekommen haben. E-Mails werden hier nur eine begrenzte Zeit aufbewahrt. Ist Ihre schon alt, dann bitten Sie den Absender, sie noch einmal zu schicken.",
        ],
        later: [
            "Das hat noch nicht geklappt. Bitte versuchen Sie es noch einmal",
            "Die Server, die Ihre Antwort festhalten, sind gerade nicht erreichbar. Es ist nichts verloren. Sie können ohne Sorge noch einmal drücken: Ihre Antwort zählt nur einmal.",
        ],
        try_again: "Noch einmal versuchen",
        undecided: [
            "Das ist noch nicht entschieden",
            "Ihre Antwort kam sehr spät, und die Server stellen noch fest, ob sie zählt. Versuchen Sie es in ein paar Minuten noch einmal.",
        ],
        identify: [
            "Bitte zeigen Sie noch einmal, dass Sie es sind",
            "Nach einem Code wird die E-Mail eine Stunde lang gezeigt. Lassen Sie sich einen neuen schicken. Haben Sie gerade einen eingegeben? Dann speichert Ihr Browser keine Cookies: Erlauben Sie sie für diese Seite.",
        ],
        elsewhere: [
            "Es ist nichts geschehen",
            "Die Anfrage kam von einer anderen Website. Öffnen Sie den Link aus Ihrer E-Mail, und machen Sie dort weiter.",
        ],
        certificate_rejected: [
            "Dieses Einschreiben lässt sich nicht beantworten",
            "Ein Zertifikat, von dem es abhängt, wurde widerrufen oder gilt nicht mehr. Ihre Antwort wurde deshalb \
             nicht aufgezeichnet. Das liegt nicht an Ihnen, und ein neuer Versuch hilft nicht. Bitten Sie {sender}, \
             es noch einmal zu schicken.",
        ],
        foreign_key: [
            "Dieses Einschreiben lässt sich hier nicht öffnen",
            "Es ist für einen Ihrer Schlüssel versiegelt, den dieser Dienst nicht hat. Öffnen Sie den Anhang der \
             Einladung mit dem Programm fairpost, oder bitten Sie {sender}, es noch einmal zu schicken.",
        ],
        ours: [
            "Hier ist etwas schiefgegangen",
            "Es liegt nicht an Ihnen, und Ihre E-Mail ist nicht verloren. Versuchen Sie es in ein paar Minuten noch einmal. Bleibt es dabei, sagen Sie dem Betreiber dieses Dienstes Bescheid.",
        ],
        fraud: [
            "In dieser E\u{2011}Mail steckt nicht, was unterschrieben wurde",
            "{sender} hat eine E-Mail unterschrieben und eine andere verschlossen. Darum kann sie nicht gezeigt werden. Das liegt nicht an Ihnen, und es lässt sich beweisen. Verlangen Sie von {sender} eine Erklärung.",
        ],
        fraud_proof: [
            "Den Beweis aufbewahren",
            "Speichern Sie beide Dateien. Damit kann jeder prüfen, was {sender} getan hat, auch ohne diese Seite, mit dem Programm fairpost:",
        ],
        back: "Zurück zur E-Mail",
    },
    read: Reading {
        no_subject: "(kein Betreff)",
        text: "Text der E-Mail",
        remote_pictures: "Bilder aus dem Internet werden nicht geladen: Der Absender würde sonst erfahren, wann und wo Sie lesen.",
        alone: "Text auf einer eigenen Seite zeigen",
        links: "Links im Text führen zu:",
        cut: "Der Text ist sehr lang, und nur sein Anfang wird gezeigt. Laden Sie die ganze E-Mail herunter, um alles zu lesen.",
        empty: "Die E-Mail hat keinen Text.",
        unreadable: "Diese E-Mail lässt sich hier nicht zeigen. Laden Sie sie herunter, und öffnen Sie sie mit Ihrem E-Mail-Programm.",
        files: "Anhänge",
        file: "Anhang {number}",
        forwarded: "Weitergeleitete E-Mail",
        incomplete: "Diese Seite zeigt nicht alles, was in der E-Mail steht.",
        encrypted: "Ein Teil des Inhalts ist verschlüsselt (S/MIME oder PGP). Öffnen Sie ihn mit dem E-Mail-Programm, das Ihren Schlüssel hat.",
        wrapper: "Ein Teil des Inhalts ist so verpackt, dass er sich hier nicht öffnen ließ.",
        styles: "Ein Teil der Formatierung wird nicht gezeigt. Das kann den Sinn des Textes ändern.",
        pictures: "Manche Bilder lassen sich im Text nicht zeigen. Soweit sie angehängt sind, stehen sie unten.",
        embedded: "Formulare, Videos und andere eingebettete Inhalte funktionieren hier nicht.",
        text_pictures: "Bilder im Text:",
        sources: "Andere Fassungen des Inhalts:",
        source: "Fassung {number}",
        event: "Termin",
        event_cancelled: "Abgesagter Termin",
        event_start: "Beginn",
        event_end: "Ende",
        event_place: "Ort",
        event_organizer: "Organisiert von",
        event_recurring: "Dieser Termin wiederholt sich. Alle Daten stehen in der Kalenderdatei.",
        event_day: "{day}. {month} {year}",
        keep: "E-Mail behalten",
        whole: "Ganze E-Mail herunterladen",
        whole_help: "Als Datei (.eml), die E-Mail-Programme öffnen.",
        deliver: "In mein Postfach zustellen",
        deliver_help: "Wir schicken sie als gewöhnliche E-Mail mit allen Anhängen an {recipient}.",
        delivered: ["Die E\u{2011}Mail ist unterwegs", "Sie ist gleich im Postfach von {recipient}."],
        undelivered: [
            "Die E\u{2011}Mail konnte nicht verschickt werden",
            "Sie ist weiterhin hier. Versuchen Sie es in ein paar Minuten noch einmal, oder laden Sie sie herunter.",
        ],
        leave: "E-Mail schließen",
        leave_help: "Benutzt noch jemand diesen Computer? Dann schließen Sie die E-Mail, bevor Sie gehen.",
        left: [
            "Die E\u{2011}Mail ist geschlossen",
            "Um sie noch einmal zu lesen, öffnen Sie den Link aus Ihrer E-Mail.",
        ],
        to_mail: "Zurück zur E-Mail",
    },
    mail: CodeMail {
        name: "Einschreiben",
        subject: "Ihr Code für die E-Mail von {sender}",
        text: "Ihr Code: {code}\n\n\
               Geben Sie ihn auf der Seite ein, die danach gefragt hat:\n{link}\n\n\
               Er gilt 15 Minuten und stellt sicher, dass das Einschreiben von {sender} Sie erreicht und niemanden sonst.\n\n\
               Sie haben keinen Code verlangt? Dann müssen Sie nichts tun. Geben Sie den Code niemandem: Damit könnte jemand die E-Mail in Ihrem Namen annehmen.\n",
    },
};
