### German. Titles have a non-breaking hyphen in E-Mail.

## Names, dates and labels

language-name = Deutsch
service-name = Einschreiben
date = { $day }. { $month } { $year }, { $time } Uhr ({ $zone })
day = { $day }. { $month } { $year }
month-1 = Januar
month-2 = Februar
month-3 = März
month-4 = April
month-5 = Mai
month-6 = Juni
month-7 = Juli
month-8 = August
month-9 = September
month-10 = Oktober
month-11 = November
month-12 = Dezember
in-days = { $count ->
    [one] in { $count } Tag
   *[other] in { $count } Tagen
}
in-hours = { $count ->
    [one] in { $count } Stunde
   *[other] in { $count } Stunden
}
in-minutes = { $count ->
    [one] in { $count } Minute
   *[other] in { $count } Minuten
}
label-from = Von
label-to = An
label-copy = Kopie an
label-sent = Gesendet
label-until = Annehmen können Sie es bis
label-number = Sendungsnummer
label-languages = Sprache
label-help = Hilfe
label-privacy = Datenschutz
label-legal = Impressum
label-provider = Einschreiben-Dienst von { $provider }
label-verified = geprüfte Adresse

## The invitation, reminders and the code mail

invitation-subject = Einschreiben von { $sender }
invitation-page = Es öffnet sich auf dieser Seite:
invitation-looking =
    Wer die Seite nur ansieht, bestätigt nichts. Sie zeigt, wer schreibt und was eine Bestätigung bedeutet; dann
    entscheiden Sie.
invitation-decline = Wenn Sie das Einschreiben nicht möchten, können Sie es dort ablehnen oder einfach nichts tun.
invitation-program =
    Der Dienst Ihres Mail-Anbieters für Einschreiben öffnet es. Wenn Sie selbst das Programm fairpost benutzen,
    speichern Sie den Anhang und beginnen Sie mit:
invitation-late = Wer es nur ansieht, bestätigt nichts. Nach dieser Zeit bleibt es verschlossen.
invitation-what =
    { $sender } hat Ihnen ein Einschreiben per E-Mail geschickt. Sie können es lesen, sobald Sie den Empfang bestätigt
    haben.
invitation-button = Einschreiben ansehen
invitation-safety = Wir fragen nie nach dem Passwort Ihres Postfachs und verlangen keine Zahlung.
invitation-attachment =
    Der Anhang message.fairpost ist das Einschreiben selbst, verschlüsselt. Sie müssen ihn nicht öffnen. Bewahren Sie
    ihn auf: Mit ihm lässt sich später prüfen, dass nichts verändert wurde.
reminder-subject = Erinnerung: Einschreiben von { $sender }
reminder-title = Ein Einschreiben wartet auf Sie
reminder-what = Sie haben das Einschreiben von { $sender } noch nicht angenommen oder abgelehnt.
reminder-earlier = Öffnen Sie unsere frühere E-Mail „{ $subject }“, um zu antworten.
code-mail-subject = Ihr Code für die E-Mail von { $sender }
code-mail-code = Ihr Code:
code-mail-where = Geben Sie ihn auf der Seite ein, die danach gefragt hat:
code-mail-validity = Der Code gilt 15 Minuten lang für das E-Mail-Einschreiben von { $sender }.
code-mail-warning =
    Sie haben keinen Code verlangt? Dann müssen Sie nichts tun. Geben Sie den Code niemandem: Damit könnte jemand die
    E-Mail in Ihrem Namen annehmen.

## The recipient's pages

look-title = Sie haben ein Einschreiben
look-meaning = Was geschieht, wenn Sie es annehmen
look-you-read = Sie können die E-Mail sofort lesen, speichern oder sich ins Postfach zustellen lassen.
look-sender-proves =
    { $sender } erhält einen Beleg, dass Sie sie angenommen haben, mit Datum und Uhrzeit. Das lässt sich nicht
    zurücknehmen.
look-nothing-yet =
    Bisher ist nichts geschehen: Wer diese Seite öffnet, bestätigt damit nichts. Sie können auch ablehnen.
look-otherwise =
    Wenn Sie die E-Mail bis zum Ende der Frist weder annehmen noch ablehnen, bleibt sie für immer verschlossen, und
    { $sender } erfährt das.
look-accepted = Sie haben diese E‑Mail angenommen
look-read-again =
    Sie können sie noch einmal lesen. Damit nur Sie das können, schicken wir Ihnen zuerst einen neuen Code.
look-late = Die Frist für diese E‑Mail ist vorbei
look-late-help =
    Sie konnte bis { $until } angenommen werden. Haben Sie sie vorher angenommen, und es kam keine Antwort? Dann lassen
    Sie sich einen Code schicken, und wir sehen nach.
code-first = Zeigen Sie, dass Sie es sind
code-why = Wir schicken einen Code mit sechs Ziffern an { $recipient }. Damit ist die E-Mail noch nicht angenommen.
code-send = Code schicken
code-second = Geben Sie den Code ein
code-label = Code aus der E-Mail (sechs Ziffern)
code-hint = Wir haben ihn an { $recipient } geschickt. Er gilt bis { $time }.
code-accept = Annehmen und lesen
code-read = E-Mail lesen
code-ask = Nachsehen
code-decline = Ablehnen
code-missed =
    Es kam kein Code? Sehen Sie im Spam-Ordner nach, oder lassen Sie sich einen neuen schicken. Dann gilt nur noch der
    neue.
code-again = Neuen Code schicken
code-missing = Geben Sie die sechs Ziffern ein, die in unserer E-Mail stehen.
code-wrong =
    Dieser Code stimmt nicht. Geben Sie den aus unserer neuesten E-Mail ein. Versuche, die noch bleiben: { $left }.
code-old = Dieser Code gilt nicht mehr. Lassen Sie sich einen neuen schicken.
code-closed =
    Zehnmal wurde ein falscher Code eingegeben. Zum Schutz Ihrer E-Mail wird bis { $time } kein Code angenommen. Kommen
    Sie danach auf diese Seite zurück, und lassen Sie sich einen neuen schicken. Waren Sie das nicht? Dann kennt noch
    jemand den Link zu dieser Seite. Ohne einen Code aus Ihrem Postfach kann niemand die E-Mail lesen oder annehmen.
code-too-many =
    In einer Stunde wurden fünf Codes verschickt. Nehmen Sie den aus unserer neuesten E-Mail, oder lassen Sie sich nach
    { $time } einen weiteren schicken.
code-bounced =
    Die E-Mail mit dem Code konnte nicht an { $recipient } zugestellt werden. Prüfen Sie, ob Ihr Postfach Platz hat und
    unsere E-Mails annimmt, und lassen Sie sich dann einen neuen Code schicken.
code-unsent =
    Der Code konnte gerade nicht verschickt werden. Es ist nichts verloren: Versuchen Sie es in ein paar Minuten noch
    einmal.
decline-title = Diese E‑Mail endgültig ablehnen?
decline-meaning =
    Sie können sie dann nie mehr lesen, und { $sender } erhält einen Beleg, dass Sie abgelehnt haben. Das lässt sich
    nicht rückgängig machen.
decline-sure = Ja, endgültig ablehnen
decline-back = Nein, zurück
end-expired-title = Diese E‑Mail lässt sich nicht mehr öffnen
end-expired =
    Sie konnte bis { $until } angenommen werden, und das hat niemand getan. Wenn Sie sie brauchen, bitten Sie
    { $sender }, sie noch einmal zu schicken.
end-withdrawn-title = Diese E‑Mail wurde zurückgezogen
end-withdrawn =
    { $sender } hat sie zurückgezogen, bevor sie angenommen wurde. Sie lässt sich nicht mehr öffnen, und Sie müssen
    nichts tun.
end-undeliverable-title = Dieses Einschreiben konnte nicht zugestellt werden
end-undeliverable =
    Ein Mailserver hat gemeldet, dass die Einladung Sie nicht erreicht hat. Deshalb wurde das Einschreiben automatisch
    zurückgezogen und lässt sich nicht mehr öffnen. Wenn Sie es brauchen, bitten Sie { $sender }, es noch einmal zu
    schicken.
end-refused-title = Sie haben diese E‑Mail abgelehnt
end-refused =
    Sie lässt sich nicht mehr öffnen, und { $sender } hat einen Beleg, dass Sie abgelehnt haben. Wenn Sie sie doch
    brauchen, bitten Sie { $sender }, sie noch einmal zu schicken.
copy-link = Ihren Nachweis herunterladen (PDF)
copy-help = Er hält fest, was wann mit diesem Einschreiben geschah. Jeder kann ihn prüfen.
copy-later-title = Der Nachweis ist noch nicht fertig
copy-later = Es ist nichts verloren. Versuchen Sie es in ein paar Minuten noch einmal.

## The second factor

factor-title = Bestätigen Sie Ihre Identität
factor-continue = Weiter
factor-closed = Es gab zehn Fehlversuche. Zum Schutz Ihrer E-Mail ist der nächste erst ab { $time } möglich.
factor-passphrase = Sie brauchen außerdem ein Kennwort, das Ihnen { $sender } auf anderem Weg mitteilt.
factor-passphrase-label = Kennwort
factor-passphrase-wrong = Dieses Kennwort stimmt nicht. Versuche, die noch bleiben: { $left }.
factor-sms = Sie brauchen außerdem einen Code, den wir per SMS an Ihre Nummer mit der Endung { $digits } schicken.
factor-sms-label = Code aus der SMS (sechs Ziffern)
factor-sms-again = Neue SMS schicken
factor-sms-missing = Geben Sie die sechs Ziffern aus der SMS ein.
factor-sms-wrong =
    Dieser Code stimmt nicht. Geben Sie den aus unserer neuesten SMS ein. Versuche, die noch bleiben: { $left }.
factor-sms-too-many =
    In einer Stunde wurden fünf SMS verschickt. Nehmen Sie die neueste, oder lassen Sie sich nach { $time } eine
    weitere schicken.
factor-sms-unsent =
    Die SMS konnte gerade nicht verschickt werden. Es ist nichts verloren: Versuchen Sie es in ein paar Minuten noch
    einmal.
factor-sms-text = { $code } ist Ihr Code für das Einschreiben von { $sender }. Geben Sie ihn nicht weiter.
factor-login = Sie müssen sich außerdem mit { $service } anmelden.
factor-login-button = Mit { $service } anmelden
factor-login-done = Sie sind als { $name } angemeldet. Damit ist die E-Mail noch nicht angenommen.
factor-login-unavailable =
    { $service } ist gerade nicht erreichbar. Es ist nichts verloren: Versuchen Sie es in ein paar Minuten noch einmal.
factor-login-invalid =
    Die Anmeldung wurde abgebrochen, ist abgelaufen oder ließ sich nicht prüfen. Es wurde nichts unterschrieben. Bitte
    melden Sie sich noch einmal an.
factor-login-other-person =
    Das angemeldete Konto ist nicht das, das { $sender } genannt hat. Es wurde nichts unterschrieben. Nehmen Sie das
    Konto des Empfängers, oder bitten Sie { $sender }, die Angaben zu prüfen.
confirm-notice = Ein zweiter Anbieter, { $provider }, bittet Sie danach per E-Mail, Ihre Antwort zu bestätigen.
confirm-title = Bestätigen Sie Ihre Antwort
confirm-waiting =
    Ihre Antwort ist noch nicht bestätigt. { $provider } hat eine E-Mail an { $recipient } gesendet. Öffnen Sie den Link
    darin und bestätigen Sie dort Ihre Antwort. Schließen Sie den Vorgang danach auf dieser Seite ab.
confirm-again = E-Mail erneut senden
confirm-unavailable =
    { $provider } kann Ihre Antwort zurzeit nicht bestätigen; sie wurde daher nicht verzeichnet. Bitte versuchen Sie es
    später erneut. Endet die Frist bald, wenden Sie sich an { $sender }.
confirm-differs-declined =
    Laut { $provider } haben Sie diese E-Mail abgelehnt; sie kann hier daher nicht angenommen werden. Wenn Sie sie lesen
    möchten, bitten Sie { $sender }, sie erneut zu senden.
confirm-differs-accepted =
    Laut { $provider } haben Sie diese E-Mail angenommen; sie kann hier daher nicht abgelehnt werden. Sie können sie
    annehmen oder die Frist verstreichen lassen.
confirm-mail-subject = Bestätigen Sie Ihre Antwort auf das E-Mail-Einschreiben von { $sender }
confirm-why =
    Der Anbieter von { $sender } hat uns, { $provider }, gebeten zu bestätigen, ob Sie dieses E-Mail-Einschreiben
    annehmen oder ablehnen. Sein Inhalt liegt uns nicht vor.
confirm-mail-where = Geben Sie den Code auf dieser Seite ein:
confirm-mail-warning =
    Der Code gilt 15 Minuten. Geben Sie Link und Code nicht weiter, auch nicht an den Anbieter des Absenders. Wenn Sie
    dieses Einschreiben nicht soeben beantwortet haben, ignorieren Sie diese Nachricht.
confirm-final = Ihre Antwort wird Teil des Nachweises für den Absender und kann nicht geändert werden.
confirm-code-label = Code aus der E-Mail von { $provider }
confirm-code-old =
    Dieser Code ist abgelaufen. Fordern Sie auf der Seite, auf der Sie das Einschreiben beantwortet haben, eine neue
    E-Mail an.
confirm-accept = E-Mail annehmen
confirm-done-title = Noch ein Schritt
confirm-done-accepted = Wir haben bestätigt, dass Sie diese E-Mail annehmen.
confirm-done-declined = Wir haben bestätigt, dass Sie diese E-Mail ablehnen.
confirm-done-next =
    Kehren Sie zu der Seite zurück, auf der Sie zuerst geantwortet haben, und schließen Sie den Vorgang dort vor
    Fristende ab. Falls sie geschlossen ist, nutzen Sie den Link in der Einladung von { $sender }.

## The opened mail

read-no-subject = (kein Betreff)
read-text = Text der E-Mail
read-remote-pictures =
    Bilder aus dem Internet werden nicht geladen: Der Absender würde sonst erfahren, wann und wo Sie lesen.
read-alone = Text auf einer eigenen Seite zeigen
read-links = Links im Text führen zu:
read-cut =
    Der Text ist sehr lang, und nur sein Anfang wird gezeigt. Laden Sie die ganze E-Mail herunter, um alles zu lesen.
read-empty = Die E-Mail hat keinen Text.
read-unreadable =
    Diese E-Mail lässt sich hier nicht zeigen. Laden Sie sie herunter, und öffnen Sie sie mit Ihrem E-Mail-Programm.
read-files = Anhänge
read-file = Anhang { $number }
read-forwarded = Weitergeleitete E-Mail
read-incomplete = Diese Seite zeigt nicht alles, was in der E-Mail steht.
read-encrypted =
    Ein Teil des Inhalts ist verschlüsselt (S/MIME oder PGP). Öffnen Sie ihn mit dem E-Mail-Programm, das Ihren
    Schlüssel hat.
read-wrapper = Ein Teil des Inhalts ist so verpackt, dass er sich hier nicht öffnen ließ.
read-styles = Ein Teil der Formatierung wird nicht gezeigt. Das kann den Sinn des Textes ändern.
read-pictures = Manche Bilder lassen sich im Text nicht zeigen. Soweit sie angehängt sind, stehen sie unten.
read-embedded = Formulare, Videos und andere eingebettete Inhalte funktionieren hier nicht.
read-text-pictures = Bilder im Text:
read-sources = Andere Fassungen des Inhalts:
read-source = Fassung { $number }
read-event = Termin
read-event-cancelled = Abgesagter Termin
read-event-start = Beginn
read-event-end = Ende
read-event-place = Ort
read-event-organizer = Organisiert von
read-event-recurring = Dieser Termin wiederholt sich. Alle Daten stehen in der Kalenderdatei.
read-keep = E-Mail behalten
read-whole = Ganze E-Mail herunterladen
read-whole-help = Als Datei (.eml), die E-Mail-Programme öffnen.
read-deliver = In mein Postfach zustellen
read-deliver-help = Wir schicken sie als gewöhnliche E-Mail mit allen Anhängen an { $recipient }.
read-delivered-title = Die E‑Mail ist unterwegs
read-delivered = Sie ist gleich im Postfach von { $recipient }.
read-undelivered-title = Die E‑Mail konnte nicht verschickt werden
read-undelivered =
    Sie ist weiterhin hier. Versuchen Sie es in ein paar Minuten noch einmal, oder laden Sie sie herunter.
read-leave = E-Mail schließen
read-leave-help = Benutzt noch jemand diesen Computer? Dann schließen Sie die E-Mail, bevor Sie gehen.
read-left-title = Die E‑Mail ist geschlossen
read-left = Um sie noch einmal zu lesen, öffnen Sie den Link aus Ihrer E-Mail.
read-to-mail = Zurück zur E-Mail

## Error pages

fault-no-mail-title = Zu diesem Link gibt es keine E‑Mail
fault-no-mail =
    Vielleicht fehlt ein Stück des Links: Öffnen Sie ihn noch einmal aus der E-Mail, die Sie bekommen haben. E-Mails
    werden hier nur eine begrenzte Zeit aufbewahrt. Ist Ihre schon alt, dann bitten Sie den Absender, sie noch einmal
    zu schicken.
fault-later-title = Das hat noch nicht geklappt. Bitte versuchen Sie es noch einmal
fault-later =
    Die Server, die Ihre Antwort festhalten, sind gerade nicht erreichbar. Es ist nichts verloren. Sie können ohne
    Sorge noch einmal drücken: Ihre Antwort zählt nur einmal.
fault-try-again = Noch einmal versuchen
fault-undecided-title = Das ist noch nicht entschieden
fault-undecided =
    Ihre Antwort kam sehr spät, und die Server stellen noch fest, ob sie zählt. Versuchen Sie es in ein paar Minuten
    noch einmal.
fault-identify-title = Bitte zeigen Sie noch einmal, dass Sie es sind
fault-identify =
    Nach einem Code wird die E-Mail eine Stunde lang gezeigt. Lassen Sie sich einen neuen schicken. Haben Sie gerade
    einen eingegeben? Dann speichert Ihr Browser keine Cookies: Erlauben Sie sie für diese Seite.
fault-elsewhere-title = Es ist nichts geschehen
fault-elsewhere =
    Die Anfrage kam von einer anderen Website. Öffnen Sie den Link aus Ihrer E-Mail, und machen Sie dort weiter.
fault-certificate-rejected-title = Dieses Einschreiben lässt sich nicht beantworten
fault-certificate-rejected =
    Ein Zertifikat, von dem es abhängt, wurde widerrufen oder gilt nicht mehr. Ihre Antwort wurde deshalb nicht
    aufgezeichnet. Das liegt nicht an Ihnen, und ein neuer Versuch hilft nicht. Bitten Sie { $sender }, es noch einmal
    zu schicken.
fault-foreign-key-title = Dieses Einschreiben lässt sich hier nicht öffnen
fault-foreign-key =
    Es ist für einen Ihrer Schlüssel versiegelt, den dieser Dienst nicht hat. Öffnen Sie den Anhang der Einladung mit
    dem Programm fairpost, oder bitten Sie { $sender }, es noch einmal zu schicken.
fault-ours-title = Hier ist etwas schiefgegangen
fault-ours =
    Es liegt nicht an Ihnen, und Ihre E-Mail ist nicht verloren. Versuchen Sie es in ein paar Minuten noch einmal.
    Bleibt es dabei, sagen Sie dem Betreiber dieses Dienstes Bescheid.
fault-fraud-title = In dieser E‑Mail steckt nicht, was unterschrieben wurde
fault-fraud =
    { $sender } hat eine E-Mail unterschrieben und eine andere verschlossen. Darum kann sie nicht gezeigt werden. Das
    liegt nicht an Ihnen, und es lässt sich beweisen. Verlangen Sie von { $sender } eine Erklärung.
fault-fraud-proof-title = Den Beweis aufbewahren
fault-fraud-proof =
    Speichern Sie beide Dateien. Damit kann jeder prüfen, was { $sender } getan hat, auch ohne diese Seite, mit dem
    Programm fairpost:
fault-back = Zurück zur E-Mail
fault-login-title = Diese Anmeldung gilt nicht mehr
fault-login =
    Sie ist abgelaufen oder wurde schon benutzt. Es wurde nichts unterschrieben. Öffnen Sie den Link aus Ihrer E-Mail,
    und machen Sie dort weiter.

## Notifications to the sender

outcome-sent = Gesendet
outcome-certificate = Nachweis
outcome-posted = Einlieferungsbeleg
outcome-accepted = Angenommen
outcome-refused = Abgelehnt
outcome-expired = Nicht rechtzeitig angenommen
outcome-withdrawn = Zurückgezogen
outcome-undeliverable = Unzustellbar
outcome-delayed = Verzögert
outcome-reply = Automatische Antwort
outcome-problem = Zustellproblem
notify-sent = Ihr E-Mail-Einschreiben an { $recipient } ist versiegelt und unterwegs.
notify-sent-until = Es kann bis { $until } angenommen werden. Sie erfahren, wenn das geschieht oder ausbleibt.
notify-accepted = { $recipient } hat Ihr E-Mail-Einschreiben angenommen: { $decided }.
notify-refused = { $recipient } hat Ihr E-Mail-Einschreiben abgelehnt: { $decided }. Es ist nicht mehr abrufbar.
notify-expired =
    Für Ihr E-Mail-Einschreiben an { $recipient } wurde keine rechtzeitige Annahme verzeichnet. Die Frist endete:
    { $until }. Sie können es noch einmal schicken.
notify-withdrawn =
    Ihr E-Mail-Einschreiben an { $recipient } wurde zurückgezogen: { $decided }. Es ist nicht mehr abrufbar.
notify-undeliverable =
    Ihr E-Mail-Einschreiben an { $recipient } konnte nicht zugestellt werden und wurde zurückgezogen.
    Es ist nicht mehr abrufbar.
notify-reason = Der Mailserver sagte: { $reason }
notify-check-address = Prüfen Sie die Adresse, und schicken Sie die E-Mail noch einmal.
notify-certificate-accepted =
    Der Anhang certificate.pdf ist Ihr Nachweis. Bewahren Sie ihn auf. Ihre E-Mail steckt darin: Wer die Datei hat,
    kann sie lesen.
notify-certificate-expired =
    Der Anhang certificate.pdf beweist, dass keine Annahme verzeichnet wurde. Er beweist weder den Grund noch Versand
    oder Zugang.
notify-certificate = Der Anhang certificate.pdf ist Ihr Nachweis.
notify-certificate-without-mail =
    Der Anhang certificate.pdf ist Ihr Nachweis. Ihre E-Mail steckt nicht darin: Die Datei wäre zu groß für eine
    E-Mail. Den vollständigen Nachweis bekommen Sie von { $domain }: Fragen Sie nach dem zum Vorgang { $exchange }.
notify-footer = Diese E-Mail hat eine Maschine geschrieben. Antworten darauf liest niemand.
notify-subject = { $outcome }: { $subject }
notify-posting =
    Der Anhang posting.pdf beweist, wann Ihre signierte E-Mail an { $recipient } spätestens vorlag, auch wenn niemand
    antwortet. Der Versand ist unsere eigene Angabe. Bewahren Sie die Datei auf.
notify-content-in-posting =
    Um den Inhalt zu beweisen, legen Sie ihn zusammen mit posting.pdf oder message.opening aus unserer ersten Nachricht
    vor.
notify-certificate-later = Der Nachweis verzögert sich und folgt in einer eigenen E-Mail.
notify-posting-later = Der Einlieferungsbeleg verzögert sich und folgt in einer eigenen E-Mail.
notify-opening-inside =
    Ihre E-Mail steckt in dieser Datei, die damit auch beweist, was Sie geschrieben haben. Wer die Datei hat, kann die
    E-Mail lesen.
notify-opening-file =
    Der Anhang message.opening enthält Ihre E-Mail. Zusammen mit einem Nachweis beweist er, was Sie geschrieben haben.
    Bewahren Sie ihn auf.
notify-opening-only-copy = Wir behalten keine Kopie davon und können sie nicht noch einmal schicken.
notify-opening-refused =
    Die Datei, die beweist, was Sie geschrieben haben, fehlt hier: Der Mailserver hat sie abgelehnt. Nimmt der
    Empfänger an, beweist der Nachweis den Inhalt trotzdem.
notify-passphrase =
    { $recipient } braucht dieses Kennwort zum Annehmen. Teilen Sie es telefonisch, per Brief oder persönlich mit,
    nicht per E-Mail:
notify-name-dropped =
    Ihr Anzeigename sieht aus wie eine andere E-Mail-Adresse, deshalb sieht der Empfänger nur Ihre Adresse. Sie können
    den Namen in Ihrem Mailprogramm ändern.
notify-verify-button = Nachweis prüfen
notify-verify = Jeder kann den Anhang auf dieser Seite prüfen:
report-delayed =
    Die Einladung zu Ihrem E-Mail-Einschreiben an { $recipient } verzögert sich: Sie ist noch nicht angekommen, und ein
    Mailserver versucht es weiter. Wenn es eilt, erreichen Sie den Empfänger auf anderem Weg.
report-failed-late =
    Die Einladung zu Ihrem E-Mail-Einschreiben an { $recipient } konnte nicht zugestellt werden: Ein Mailserver meldet,
    dass sie nicht angekommen ist. Der Vorgang war schon beendet, und sein Nachweis zeigt das nicht.
report-branch-failed =
    Ihr E-Mail-Einschreiben an { $recipient } wurde an { $address } weitergeleitet, und dort konnte die Einladung nicht
    zugestellt werden. Führt { $recipient } auch zu anderen Adressen, kann sie dort angekommen sein.
report-auto-reply =
    Auf die Einladung zu Ihrem E-Mail-Einschreiben an { $recipient } kam eine Antwort, etwa eine Abwesenheitsnotiz. Sie
    ist angehängt, und niemand hat geprüft, wer sie geschrieben hat.
report-unknown =
    Ein Mailserver hat zur Einladung zu Ihrem E-Mail-Einschreiben an { $recipient } einen Bericht geschickt, den wir
    nicht deuten konnten. Vielleicht ist die Einladung nicht angekommen. Der Bericht ist angehängt, und niemand hat
    geprüft, wer ihn geschrieben hat.
report-certificate-rejected =
    { $recipient } wollte auf Ihr E-Mail-Einschreiben antworten und konnte es nicht: Ein Zertifikat, von dem es
    abhängt, wurde widerrufen oder gilt nicht mehr. Dieses Einschreiben wird verfallen. Bitte schicken Sie es noch
    einmal.
report-still-open = Ihr Einschreiben bleibt offen und kann bis { $until } angenommen werden.
report-never-arrived = Die Einladung ist nicht angekommen.
report-may-not-have-arrived = Vielleicht ist die Einladung nie angekommen.
report-could-not-answer =
    Der Empfänger wollte antworten und konnte es nicht: Ein Zertifikat war widerrufen oder ungültig.
report-confirmer-failed =
    { $recipient } wollte Ihr E-Mail-Einschreiben beantworten, aber wir haben die Bestätigung des zweiten Anbieters
    nicht erhalten. Bleibt es dabei, senden Sie es erneut ohne Bestätigung.
