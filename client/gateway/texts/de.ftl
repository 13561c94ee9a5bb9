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
label-until = Annahme möglich bis
label-number = Sendungsnummer
label-languages = Sprache
label-help = Hilfe
label-privacy = Datenschutz
label-legal = Impressum
label-provider = Einschreiben-Dienst von { $provider }
label-verified = geprüfte Adresse

## The invitation, reminders and the code mail

invitation-subject = Einschreiben von { $sender }
invitation-page = Sie können es auf dieser Seite abrufen:
invitation-looking =
    Mit dem Aufruf der Seite bestätigen Sie den Empfang noch nicht. Sie nennt den Absender und erläutert die Annahme.
invitation-decline = Sie können das Einschreiben dort auch ablehnen oder die Frist verstreichen lassen.
invitation-program =
    Sie können es über den Einschreiben-Dienst Ihres Anbieters öffnen. Wenn Sie das Programm fairpost verwenden,
    speichern Sie den Anhang und führen Sie Folgendes aus:
invitation-late = Damit bestätigen Sie den Empfang noch nicht. Nach Ablauf der Frist ist keine Annahme mehr möglich.
invitation-what =
    { $sender } hat Ihnen ein Einschreiben per E-Mail gesendet. Sie können es lesen, sobald Sie den Empfang bestätigt
    haben.
invitation-among = Schreiben { $number } von { $total }. Jedes wird einzeln angenommen.
invitation-button = Einschreiben ansehen
invitation-safety = Wir fragen nie nach dem Passwort Ihres Postfachs und verlangen keine Zahlung.
invitation-attachment =
    Der Anhang message.fairpost ist das Einschreiben selbst, verschlüsselt. Sie müssen ihn nicht öffnen. Bewahren Sie
    ihn auf: Mit ihm lässt sich später prüfen, dass nichts verändert wurde.
reminder-subject = Erinnerung: Einschreiben von { $sender }
reminder-title = Ein Einschreiben liegt für Sie bereit
reminder-what = Sie haben das Einschreiben von { $sender } noch nicht angenommen oder abgelehnt.
reminder-earlier = Öffnen Sie unsere frühere E-Mail „{ $subject }“, um zu antworten.
answer-accepted-subject = Sie haben das Einschreiben von { $sender } angenommen
answer-accepted =
    Ihre Annahme des Einschreibens von { $sender } wurde verzeichnet, und der Absender erhält einen Nachweis darüber.
    Sie gilt ab dem unten genannten Zeitpunkt, auch wenn die Seite einen Fehler angezeigt hat. Falls Sie die E-Mail noch
    nicht gelesen haben, tun Sie das bitte jetzt.
answer-unrecorded =
    Wir haben keine Aufzeichnung Ihres Besuchs auf unseren Seiten. Falls Sie dieses Einschreiben nicht angenommen haben,
    teilen Sie das bitte dem Absender und unserem Support mit.
answer-readable-until = Abrufbar bis
answer-reply = Eine Antwort geht als gewöhnliche E-Mail an { $address }, ohne Zustellnachweis.
answer-unfinished-subject = Bitte schließen Sie Ihre Antwort auf das Einschreiben von { $sender } ab
answer-unfinished =
    Sie haben begonnen, das Einschreiben von { $sender } zu beantworten, doch uns liegt keine abgeschlossene Antwort
    vor. Bitte öffnen Sie die Seite erneut und schließen Sie die Antwort vor Fristablauf ab, auch wenn ein zweiter
    Anbieter sie bereits bestätigt hat.
code-mail-subject = Ihr Code für die E-Mail von { $sender }
code-mail-code = Ihr Code:
code-mail-where = Geben Sie den Code auf dieser Seite ein:
code-mail-validity = Der Code ist 15 Minuten gültig und gilt nur für das Einschreiben von { $sender }.
code-mail-warning =
    Falls Sie keinen Code angefordert haben, können Sie diese Nachricht ignorieren. Geben Sie den Code nicht weiter: Er
    ermöglicht die Annahme in Ihrem Namen.

## The recipient's pages

look-title = Sie haben ein Einschreiben
look-meaning = Was geschieht, wenn Sie es annehmen
look-you-read = Sie können die E-Mail sofort lesen, speichern oder sich ins Postfach zustellen lassen.
look-sender-proves = { $sender } erhält einen Nachweis Ihrer Annahme mit Datum und Uhrzeit. Die Annahme ist endgültig.
look-nothing-yet = Mit dem Aufruf dieser Seite bestätigen Sie den Empfang nicht. Sie können die Annahme auch ablehnen.
look-otherwise =
    Wenn Sie nicht fristgerecht antworten, kann die E-Mail nicht mehr geöffnet werden, und { $sender } wird
    benachrichtigt.
look-accepted = Sie haben diese E‑Mail angenommen
look-read-again = Um sie erneut zu lesen, bestätigen Sie bitte Ihre E-Mail-Adresse mit einem Code.
look-late = Die Frist für diese E‑Mail ist abgelaufen
look-late-help =
    Die Frist endete am { $until }. Falls Sie rechtzeitig angenommen, aber keine Bestätigung erhalten haben, fordern Sie
    einen Code an, um den Status zu prüfen.
look-sealed = Verschlüsselte E-Mail herunterladen
look-sealed-help =
    Zum Lesen benötigen Sie diese Datei nicht. Mit ihr lässt sich später prüfen, dass die E-Mail nicht verändert wurde.
code-first = Bestätigen Sie Ihre E‑Mail-Adresse
code-why = Wir senden einen sechsstelligen Code an { $recipient }. Damit ist die E-Mail noch nicht angenommen.
code-send = Code anfordern
code-second = Geben Sie den Code ein
code-label = Code aus der E-Mail (sechs Ziffern)
code-hint = Wir haben den Code an { $recipient } gesendet. Er ist bis { $time } gültig.
code-accept = Annehmen und lesen
code-read = E-Mail lesen
code-ask = Status prüfen
code-decline = Ablehnen
code-missed = Die Zustellung kann einige Minuten dauern. Bitte prüfen Sie auch Ihren Spam-Ordner.
code-again = Code erneut senden
code-missing = Bitte geben Sie den sechsstelligen Code aus unserer E-Mail ein.
code-wrong = Der Code ist falsch. Verbleibende Versuche: { $left }.
code-old = Dieser Code ist abgelaufen. Bitte fordern Sie einen neuen an.
code-closed =
    Nach zehn Fehlversuchen ist die Eingabe bis { $time } gesperrt. Bitte fordern Sie danach einen neuen Code an. Falls
    die Versuche nicht von Ihnen stammen, kennt eine andere Person den Link zu dieser Seite. Ohne einen Code aus Ihrem
    Postfach kann die E-Mail weder gelesen noch angenommen werden.
code-too-many =
    Pro Stunde können höchstens fünf Codes angefordert werden. Bitte verwenden Sie den letzten, oder fordern Sie ab
    { $time } einen weiteren an.
code-bounced =
    Die E-Mail mit dem Code konnte nicht an { $recipient } zugestellt werden. Bitte prüfen Sie, ob Ihr Postfach voll ist
    oder unsere Nachrichten blockiert, und fordern Sie den Code erneut an.
code-unsent = Der Code konnte nicht gesendet werden. Bitte versuchen Sie es in einigen Minuten erneut.
decline-title = Diese E‑Mail endgültig ablehnen?
decline-meaning =
    Sie können sie danach nicht mehr lesen, und { $sender } erhält einen Nachweis Ihrer Ablehnung. Die Ablehnung ist
    endgültig.
decline-sure = Ja, endgültig ablehnen
decline-back = Nein, zurück
decline-late-title = Diese E‑Mail lässt sich nicht mehr ablehnen
decline-late =
    Sie hatten sie bereits angenommen, vielleicht in einem anderen Fenster. Eine Annahme ist endgültig, die Ablehnung
    bleibt deshalb ohne Wirkung.
end-expired-title = Diese E‑Mail lässt sich nicht mehr öffnen
end-expired =
    Sie wurde bis zum Fristende am { $until } nicht angenommen. Bei Bedarf bitten Sie { $sender }, sie erneut zu senden.
end-undecidable-title = Diese E‑Mail kann nicht mehr angenommen werden
end-undecidable =
    Die Server, die Zustellungen bescheinigen, können sie nicht mehr bearbeiten. Das liegt nicht an Ihnen. Damit Sie sie
    lesen können, muss { $sender } sie erneut senden.
end-withdrawn-title = Diese E‑Mail wurde zurückgezogen
end-withdrawn =
    Die E‑Mail von { $sender } wurde zurückgezogen, bevor sie angenommen wurde. Sie lässt sich nicht mehr öffnen, und
    Sie müssen nichts tun.
end-undeliverable-title = Dieses Einschreiben konnte nicht zugestellt werden
end-undeliverable =
    Ein Mailserver hat gemeldet, dass die Einladung Sie nicht erreicht hat. Deshalb wurde das Einschreiben automatisch
    zurückgezogen und lässt sich nicht mehr öffnen. Wenn Sie es brauchen, bitten Sie { $sender }, es erneut zu
    senden.
end-refused-title = Sie haben diese E‑Mail abgelehnt
end-refused =
    Sie kann nicht mehr geöffnet werden, und { $sender } hat einen Nachweis Ihrer Ablehnung. Bei Bedarf bitten Sie
    { $sender }, sie erneut zu senden.
copy-link = Ihren Nachweis herunterladen (PDF)
copy-help = Er dokumentiert das Ergebnis mit Datum und Uhrzeit und ist unabhängig prüfbar.
copy-later-title = Der Nachweis ist noch nicht fertig
copy-later = Bitte versuchen Sie es in einigen Minuten erneut.
lost-title = Link erneut anfordern
lost-help =
    Wenn Sie die Einladung zu einem Einschreiben nicht mehr finden, geben Sie die Adresse ein, an die sie gesendet
    wurde.
lost-label = Ihre E-Mail-Adresse
lost-send = Link anfordern
lost-invalid = Bitte geben Sie eine gültige E-Mail-Adresse ein.
lost-sent-title = Bitte prüfen Sie Ihr Postfach
lost-sent =
    Falls für diese Adresse Einschreiben vorliegen, erhalten Sie die Links in wenigen Minuten. Wir senden sie höchstens
    einmal pro Stunde. Bitte prüfen Sie auch Ihren Spam-Ordner.
lost-mail-subject = Links zu Ihren Einschreiben
lost-mail-entry = Von { $sender }, gesendet am { $sent }:
lost-mail-note = Diese Links wurden für Ihre Adresse angefordert und nur an Sie gesendet.

## The second factor

factor-title = Bestätigen Sie Ihre Identität
factor-continue = Weiter
factor-closed = Nach zehn Fehlversuchen ist die Eingabe bis { $time } gesperrt.
factor-passphrase = Sie brauchen außerdem ein Kennwort, das Ihnen { $sender } auf anderem Weg mitteilt.
factor-passphrase-label = Kennwort
factor-passphrase-wrong = Das Kennwort ist falsch. Verbleibende Versuche: { $left }.
factor-sms = Sie brauchen außerdem einen Code, den wir per SMS an Ihre Nummer mit der Endung { $digits } senden.
factor-sms-label = Code aus der SMS (sechs Ziffern)
factor-sms-again = SMS erneut senden
factor-sms-missing = Geben Sie die sechs Ziffern aus der SMS ein.
factor-sms-wrong = Der Code ist falsch. Verbleibende Versuche: { $left }.
factor-sms-too-many =
    Pro Stunde können höchstens fünf SMS angefordert werden. Bitte verwenden Sie die letzte, oder fordern Sie ab
    { $time } eine weitere an.
factor-sms-unsent = Die SMS konnte nicht gesendet werden. Bitte versuchen Sie es in einigen Minuten erneut.
factor-sms-text = { $code } ist Ihr Code für das Einschreiben von { $sender }. Geben Sie ihn nicht weiter.
factor-login = Sie müssen sich außerdem mit { $service } anmelden.
factor-login-button = Mit { $service } anmelden
factor-login-done = Sie sind als { $name } angemeldet. Damit ist die E-Mail noch nicht angenommen.
factor-login-unavailable = { $service } ist zurzeit nicht erreichbar. Bitte versuchen Sie es in einigen Minuten erneut.
factor-login-fault =
    Die Anmeldung mit { $service } ist wegen einer Störung unseres Dienstes nicht möglich. Ihr Konto ist nicht die
    Ursache. Bitte versuchen Sie es später erneut. Endet die Frist bald, wenden Sie sich an { $sender }.
factor-login-invalid =
    Die Anmeldung wurde abgebrochen, ist abgelaufen oder konnte nicht geprüft werden. Bitte melden Sie sich erneut an.
factor-login-other-person =
    Dieses Konto entspricht nicht den Angaben von { $sender }. Bitte verwenden Sie das Konto des Empfängers, oder lassen
    Sie { $sender } die Angaben prüfen.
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
read-remote-pictures = Externe Bilder werden zum Schutz Ihrer Privatsphäre nicht geladen.
read-links = Links im Text führen zu:
read-cut =
    Der Text ist sehr lang, und nur sein Anfang wird angezeigt. Laden Sie die ganze E-Mail herunter, um alles zu lesen.
read-empty = Die E-Mail hat keinen Text.
read-unreadable =
    Diese E-Mail kann hier nicht angezeigt werden. Bitte laden Sie sie herunter und öffnen Sie sie in Ihrem
    E-Mail-Programm.
read-files = Anhänge
read-file = Anhang { $number }
read-forwarded = Weitergeleitete E-Mail
read-incomplete = Diese Seite zeigt nicht alles, was in der E-Mail steht.
read-encrypted =
    Ein Teil des Inhalts ist verschlüsselt (S/MIME oder PGP). Öffnen Sie ihn mit dem E-Mail-Programm, das Ihren
    Schlüssel hat.
read-wrapper = Ein Teil des Inhalts hat ein Format, das hier nicht geöffnet werden kann.
read-styles = Ein Teil der Formatierung wird nicht angezeigt. Das kann den Sinn des Textes ändern.
read-pictures = Manche Bilder lassen sich im Text nicht anzeigen. Soweit sie angehängt sind, stehen sie unten.
read-embedded = Formulare, Videos und andere eingebettete Inhalte funktionieren hier nicht.
read-text-pictures = Bilder im Text:
read-sources = Andere Fassungen des Inhalts:
read-version-file = Andere Fassung
read-picture-file = Bild { $number }
read-event = Termin
read-event-cancelled = Abgesagter Termin
read-event-start = Beginn
read-event-end = Ende
read-event-place = Ort
read-event-organizer = Organisiert von
read-event-recurring = Dieser Termin wiederholt sich. Alle Daten stehen in der Kalenderdatei.
read-time-later = Der Zeitpunkt steht in Ihrem Nachweis.
read-reply = Mit gewöhnlicher E-Mail antworten
read-keep = E-Mail speichern
read-whole = Ganze E-Mail herunterladen
read-whole-help = Als EML-Datei für Ihr E-Mail-Programm.
read-deliver = In mein Postfach zustellen
read-deliver-help = Wir senden sie als gewöhnliche E-Mail mit allen Anhängen an { $recipient }.
read-delivered-title = Die E‑Mail ist unterwegs
read-delivered = Sie wurde an { $recipient } gesendet und sollte in Kürze eintreffen.
read-undelivered-title = Die E‑Mail konnte nicht gesendet werden
read-undelivered =
    Sie bleibt hier abrufbar. Bitte laden Sie sie herunter, oder versuchen Sie es in einigen Minuten erneut.
read-leave = E-Mail schließen
read-leave-help = Bitte schließen Sie die E-Mail nach dem Lesen, wenn Sie einen gemeinsam genutzten Computer verwenden.
read-left-title = Die E‑Mail ist geschlossen
read-left = Um sie erneut zu lesen, öffnen Sie den Link aus Ihrer E-Mail.
read-to-mail = Zurück zur E-Mail
read-preparing-title = Ihre E‑Mail wird bereitgestellt
read-preparing =
    Das Entschlüsseln einer großen E-Mail kann einige Minuten dauern. Diese Seite wird automatisch aktualisiert.

## Error pages

fault-no-mail-title = Dieser Link ist ungültig oder abgelaufen
fault-no-mail =
    Bitte prüfen Sie, ob Sie den vollständigen Link aus Ihrer Einladung verwendet haben. Einschreiben sind nur befristet
    abrufbar. Bitten Sie gegebenenfalls den Absender, es erneut zu senden.
fault-later-title = Der Dienst ist vorübergehend nicht verfügbar
fault-later =
    Wir konnten nicht bestätigen, dass Ihre Antwort erfasst wurde. Bitte versuchen Sie es erneut. Sie wird nur einmal
    gezählt.
fault-try-again = Erneut versuchen
fault-undecided-title = Ihre Antwort wird verarbeitet
fault-undecided =
    Es wird noch geprüft, ob sie fristgerecht eingegangen ist. Bitte versuchen Sie es in einigen Minuten erneut.
fault-identify-title = Bitte bestätigen Sie Ihre E‑Mail-Adresse erneut
fault-identify =
    Eine Sitzung dauert eine Stunde. Bitte fordern Sie einen neuen Code an. Falls Sie soeben einen eingegeben haben,
    lassen Sie Cookies für diese Website zu.
fault-elsewhere-title = Die Anfrage wurde nicht ausgeführt
fault-elsewhere = Die Anfrage kam von einer anderen Website. Bitte verwenden Sie den Link aus Ihrer Einladung.
fault-certificate-rejected-title = Dieses Einschreiben lässt sich nicht beantworten
fault-certificate-rejected =
    Ein erforderliches Zertifikat wurde widerrufen oder ist nicht mehr gültig. Ihre Antwort kann daher nicht erfasst
    werden. Bitten Sie { $sender }, das Einschreiben erneut zu senden.
fault-foreign-key-title = Dieses Einschreiben lässt sich hier nicht öffnen
fault-foreign-key =
    Es ist für einen Ihrer Schlüssel versiegelt, den dieser Dienst nicht hat. Öffnen Sie den Anhang der Einladung mit
    dem Programm fairpost, oder bitten Sie { $sender }, es erneut zu senden.
fault-storage-title = Wir können diese E-Mail derzeit nicht öffnen
fault-storage =
    Ursache ist eine Störung unseres Dienstes. Ihr Link ist richtig. Bitte versuchen Sie es später erneut, oder bitten
    Sie { $sender }, die E-Mail noch einmal zu senden.
fault-ours-title = Ein technischer Fehler ist aufgetreten
fault-ours =
    Bitte versuchen Sie es in einigen Minuten erneut. Besteht das Problem weiterhin, wenden Sie sich an die unten
    genannte Adresse.
fault-fraud-title = Der Inhalt dieser E‑Mail entspricht nicht ihrer Signatur
fault-fraud =
    Der verschlüsselte Inhalt weicht von dem ab, was { $sender } signiert hat, und kann daher nicht angezeigt werden.
    Bitte wenden Sie sich zur Klärung an { $sender }.
fault-fraud-proof-title = Den Beweis aufbewahren
fault-fraud-proof =
    Bitte speichern Sie beide Dateien. Sie belegen, was { $sender } gesendet hat, und sind mit dem Programm fairpost
    unabhängig prüfbar:
fault-back = Zurück zur E-Mail
fault-login-title = Diese Anmeldung gilt nicht mehr
fault-login =
    Sie ist abgelaufen oder wurde bereits verwendet. Bitte beginnen Sie erneut mit dem Link aus Ihrer Einladung.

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
outcome-lost = Aufzeichnungen verloren
outcome-undecidable = Erneut zu senden
outcome-problem = Zustellproblem
notify-sent = Ihr E-Mail-Einschreiben an { $recipient } ist versiegelt und unterwegs.
notify-sent-until = Es kann bis { $until } angenommen werden. Wir benachrichtigen Sie über das Ergebnis.
notify-accepted = { $recipient } hat Ihr E-Mail-Einschreiben angenommen: { $decided }.
notify-unrecorded =
    Wir haben keine Aufzeichnung dieser Antwort. Sie wurde mit einem Schlüssel signiert, den unser Dienst zertifiziert
    hat. Wie der Empfänger identifiziert wurde, können wir nicht bestätigen.
notify-refused = { $recipient } hat Ihr E-Mail-Einschreiben abgelehnt: { $decided }. Es ist nicht mehr abrufbar.
notify-expired =
    Für Ihr E-Mail-Einschreiben an { $recipient } wurde keine rechtzeitige Annahme verzeichnet. Die Frist endete:
    { $until }. Sie können es erneut senden.
notify-withdrawn =
    Ihr E-Mail-Einschreiben an { $recipient } wurde zurückgezogen: { $decided }. Es ist nicht mehr abrufbar.
notify-undeliverable =
    Ihr E-Mail-Einschreiben an { $recipient } konnte nicht zugestellt werden und wurde zurückgezogen.
    Es ist nicht mehr abrufbar.
notify-reason = Meldung des Mailservers: { $reason }
notify-check-address = Prüfen Sie die Adresse, und senden Sie die E-Mail erneut.
notify-certificate-accepted =
    Der Anhang certificate.pdf ist Ihr Nachweis. Bitte bewahren Sie ihn sicher auf: Er enthält Ihre E-Mail in lesbarer
    Form.
notify-certificate-expired =
    Der Anhang certificate.pdf beweist, dass keine Annahme verzeichnet wurde. Er beweist weder den Grund noch Versand
    oder Zugang.
notify-certificate = Der Anhang certificate.pdf ist Ihr Nachweis.
notify-certificate-discloses =
    Die Datei enthält Ihr Schreiben und beweist daher auch dessen Inhalt. Bitte bewahren Sie sie sicher auf: Wer sie
    hat, kann das Schreiben lesen, auch der Empfänger.
notify-certificate-without-mail =
    Der Anhang certificate.pdf ist Ihr Nachweis. Ihre E-Mail ist wegen ihrer Größe nicht enthalten. Den vollständigen
    Nachweis erhalten Sie von { $domain } unter Angabe des Vorgangs { $exchange }.
notify-certificate-large =
    Der Anhang certificate.pdf ist Ihr Nachweis. Er nennt Ihre Anhänge, enthält die E-Mail wegen ihrer Größe aber nicht.
    Bewahren Sie zum Beweis des Inhalts certificate.pdf und die verschlüsselte E-Mail message.fairpost auf.
notify-sealed-kept =
    Bitte laden Sie die verschlüsselte E-Mail herunter oder fordern Sie sie bei uns an. Wir löschen sie { $days } Tage
    nach dem { $until }.
notify-footer = Diese Nachricht wurde automatisch erstellt. Bitte antworten Sie nicht darauf.
notify-subject = { $outcome }: { $subject }
notify-posting =
    Das angehängte PDF beweist, wann Ihre signierte E-Mail an { $recipient } spätestens vorlag, auch wenn niemand
    antwortet. Der Versand ist unsere eigene Angabe. Bewahren Sie die Datei auf.
notify-content-in-posting =
    Um den Inhalt zu beweisen, legen Sie ihn zusammen mit dem PDF oder der .opening-Datei aus unserer ersten
    Nachricht vor.
notify-certificate-later = Der Nachweis verzögert sich und folgt in einer eigenen E-Mail.
notify-posting-later = Der Einlieferungsbeleg verzögert sich und folgt in einer eigenen E-Mail.
notify-opening-inside =
    Diese Datei enthält Ihre E-Mail und belegt damit auch den Inhalt. Wer die Datei besitzt, kann die E-Mail lesen.
notify-opening-file =
    Der .opening-Anhang enthält Ihre E-Mail. Zusammen mit einem Nachweis beweist er, was Sie geschrieben haben.
    Bewahren Sie ihn auf.
notify-opening-only-copy = Wir behalten keine Kopie davon und können sie nicht erneut senden.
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
notify-verify = Der Anhang kann auf dieser Seite geprüft werden:
delays-subject = noch nicht versandte Einladungen ({ $count })
delays-what =
    Die Einladungen zu den folgenden Einschreiben haben unseren Dienst nach über einer Stunde noch nicht verlassen. Wir
    versuchen es weiter. In dringenden Fällen kontaktieren Sie die Empfänger bitte auf anderem Weg.
delays-more = Weitere verzögerte Einschreiben: { $count }.
report-delayed =
    Die Einladung zu Ihrem E-Mail-Einschreiben an { $recipient } verzögert sich. Die Zustellung wird weiter versucht. In
    dringenden Fällen kontaktieren Sie den Empfänger bitte auf anderem Weg.
report-failed-late =
    Die Einladung zu Ihrem E-Mail-Einschreiben an { $recipient } konnte nicht zugestellt werden: Ein Mailserver meldet,
    dass sie nicht angekommen ist. Der Vorgang war schon beendet, und sein Nachweis zeigt das nicht.
report-branch-failed =
    Ihr E-Mail-Einschreiben an { $recipient } wurde an { $address } weitergeleitet, und dort konnte die Einladung nicht
    zugestellt werden. Führt { $recipient } auch zu anderen Adressen, kann sie dort angekommen sein.
report-auto-reply =
    Auf die Einladung zu Ihrem E-Mail-Einschreiben an { $recipient } kam eine Antwort, etwa eine Abwesenheitsnotiz. Sie
    ist angehängt. Die Herkunft wurde nicht geprüft.
report-unknown =
    Ein Mailserver hat zur Einladung zu Ihrem E-Mail-Einschreiben an { $recipient } einen Bericht gesendet, den wir
    nicht auswerten konnten. Möglicherweise ist die Einladung nicht angekommen. Der Bericht ist angehängt. Die Herkunft
    wurde nicht geprüft.
report-certificate-rejected =
    { $recipient } wollte auf Ihr E-Mail-Einschreiben antworten und konnte es nicht: Ein Zertifikat, von dem es
    abhängt, wurde widerrufen oder gilt nicht mehr. Dieses Einschreiben wird verfallen. Bitte senden Sie es erneut.
report-still-open = Ihr Einschreiben bleibt offen und kann bis { $until } angenommen werden.
report-never-arrived = Die Einladung ist nicht angekommen.
report-may-not-have-arrived = Möglicherweise ist die Einladung nie angekommen.
report-could-not-answer =
    Der Empfänger wollte antworten und konnte es nicht: Ein Zertifikat war widerrufen oder ungültig.
report-confirmer-failed =
    { $recipient } wollte Ihr E-Mail-Einschreiben beantworten, aber wir haben die Bestätigung des zweiten Anbieters
    nicht erhalten. Bleibt es dabei, senden Sie es erneut ohne Bestätigung.

## Delivery reports, obstacles and the timeline

invitation-link-only =
    Diese Einladung hat keinen Anhang. Sie können die verschlüsselte Nachricht auf der Seite herunterladen, bevor Sie
    sich entscheiden.
factor-sms-refused =
    Der SMS-Dienst hat die Nachricht an diese Nummer abgelehnt. Bitte lassen Sie Ihre Mobilnummer von { $sender }
    prüfen.
factor-sms-unconfirmed =
    Der Versand der SMS wurde nicht bestätigt. Wenn sie eintrifft, geben Sie den Code ein. Andernfalls fordern Sie bitte
    eine neue SMS an.
confirm-too-many =
    { $provider } kann derzeit keine weitere E-Mail senden. Bitte verwenden Sie die letzte, oder versuchen Sie es in
    einer Stunde erneut.
outcome-not-sent = Nicht versendet
notify-advice-size =
    Die Nachricht ist für einen der beteiligten Mailserver zu groß. Bitte verteilen Sie die Anhänge auf mehrere
    Nachrichten.
notify-advice-filter =
    Ein Mailfilter hat die Einladung abgewiesen. Bitten Sie den Empfänger, E-Mails von Ihnen und von { $domain }
    zuzulassen, und senden Sie die Nachricht erneut.
notify-advice-full =
    Das Postfach des Empfängers ist voll. Bitte wenden Sie sich an den Empfänger, oder senden Sie die Nachricht später
    erneut.
notify-advice-provider =
    Die Ursache liegt bei unserem Dienst, nicht bei der Adresse. Bitte wenden Sie sich an uns, bevor Sie die Nachricht
    erneut senden.
notify-opening-kept = Wir bewahren bis { $date } eine Kopie für Sie auf.
notify-letter-kept =
    Bis { $date } können Sie das Schreiben im Portal lesen, erneut senden und den Inhaltsnachweis herunterladen.
notify-opening-fetch =
    Die .opening-Datei, die den Inhalt Ihrer Nachricht nachweist, konnte nicht angehängt werden. Bitte laden Sie
    sie herunter oder fordern Sie sie bei uns an, und bewahren Sie sie auf.
notify-portal-button = Im Portal öffnen
notify-portal =
    Das Portal zeigt den Status und alle Nachweise. Solange das Einschreiben offen ist, können Sie dort daran erinnern
    oder es zurückziehen:
notify-portal-ended = Das Portal zeigt den Status und alle Nachweise:
notify-linked-file =
    Wichtig: Ihre Nachricht verweist auf eine Datei in einem Cloud-Dienst. Nachgewiesen wird nur der Link, nicht die
    Datei. Um ihren Inhalt nachzuweisen, senden Sie die Datei als Anhang.
notify-empty-attachment = Wichtig: Diese Anhänge Ihrer Nachricht sind leer (0 Byte): { $files }
notify-invalid-pdf =
    Wichtig: Diese Anhänge sind als PDF bezeichnet, haben aber einen anderen Inhalt. Sie lassen sich möglicherweise
    nicht öffnen: { $files }
notify-encrypted-content =
    Wichtig: Ihre Nachricht war bereits verschlüsselt oder rechtegeschützt. Nachgewiesen werden nur die verschlüsselten
    Daten, nicht ihr Inhalt. Um den Inhalt nachzuweisen, senden Sie die Nachricht ohne diesen Schutz.
notify-not-sent = Ihr Einschreiben an { $recipient } wurde nicht versendet.
notify-needs-number =
    Es fehlt die Mobilnummer des Empfängers. Senden Sie es erneut nur an diesen Empfänger, und ergänzen Sie im Betreff
    die Nummer mit Ländervorwahl, zum Beispiel: [SMS +44 7700 900123]
notify-colleague =
    Ihr E-Mail-Dienst signiert Nachrichten innerhalb Ihrer Organisation nicht. Daher können wir nicht prüfen, ob diese
    von Ihnen stammt. Einschreiben an Kolleginnen und Kollegen sind auf diesem Weg nicht möglich.
notify-other-domain =
    Die Absenderadresse ist nicht für Einschreiben eingerichtet. Bitte senden Sie es von Ihrer üblichen Adresse, oder
    leiten Sie diese Mitteilung an Ihre IT-Abteilung weiter.
notify-needs-setting =
    Es ist eine Einstellung nötig, die Ihr E-Mail-Programm nicht anbietet. Bitte leiten Sie diese Mitteilung an Ihre
    IT-Abteilung weiter.
notify-send-in-portal = Sie können das Einschreiben auch im Portal versenden, das alle Optionen anbietet:
notify-details = Einzelheiten: { $reason }
reason-no-connection = Keine Verbindung zum Mailserver des Anbieters
reason-waiting = Die Einladung wartet auf den Mailserver des Anbieters
reason-no-record = Die Antwort des Mailservers auf die Einladung ist nicht aufgezeichnet
reason-certificate = Ein Zertifikat war widerrufen oder nicht mehr gültig
reason-no-cluster = Die Server, die Zustellungen bescheinigen, waren nicht erreichbar
reason-foreign-key = Die Nachricht ist für einen Schlüssel verschlüsselt, den der Anbieter nicht besitzt
reason-internal-error = Beim Anbieter ist ein technischer Fehler aufgetreten
report-held =
    Ein Filter meldet, dass er die Einladung zu Ihrem Einschreiben an { $recipient } zurückhält. Der Empfänger hat sie
    möglicherweise nicht gesehen.
report-filtered =
    Ein Mailserver hat die Einladung an { $recipient } abgewiesen. Wir senden sie erneut als Link, ohne Anhang. Sie
    müssen nichts unternehmen.
report-provider-refused =
    Die Einladung an { $recipient } ist nicht angekommen, weil ein Mailserver E-Mails unseres Dienstes abweist. Wir
    versuchen es weiter. In dringenden Fällen erreichen Sie den Empfänger bitte auf anderem Weg.
report-reminder-failed = Eine Erinnerung oder spätere Einladung an { $recipient } konnte nicht zugestellt werden.
report-notification-failed =
    Eine frühere Mitteilung konnte Ihnen nicht zugestellt werden. Bitte laden Sie deren Anhänge herunter oder fordern
    Sie sie unter Angabe von { $exchange } bei uns an.
report-code-failed =
    Für die Antwort auf Ihr Einschreiben wurde ein Code angefordert, der aber nicht an { $recipient } zugestellt werden
    konnte. Ohne Code ist keine Annahme möglich.
report-sms-failed =
    { $recipient } wollte Ihr Einschreiben beantworten, aber beim Versand des Codes per SMS ist ein Problem aufgetreten.
    Bitte prüfen Sie die Mobilnummer. Ist sie falsch, senden Sie das Einschreiben erneut.
report-login-failed =
    { $recipient } wollte Ihr Einschreiben beantworten, aber die erforderliche Anmeldung ist fehlgeschlagen.
report-answer-failed =
    { $recipient } wollte Ihr Einschreiben beantworten, aber wegen einer technischen Störung konnten wir die Antwort
    nicht bestätigen.
report-outage-corrected = Wir haben unsere frühere Angabe zu einem Ausfall in diesem Zeitraum berichtigt: { $period }.
report-records-lost =
    Unsere Aufzeichnungen für diesen Zeitraum sind verloren. Wir können daher nicht sagen, ob unser Dienst durchgehend
    verfügbar war: { $period }.
report-undecidable =
    Ihr E-Mail-Einschreiben an { $recipient } kann nicht mehr angenommen werden, weil die Server, die Zustellungen
    bescheinigen, es nicht mehr bearbeiten können. Das liegt nicht am Empfänger. Bitte senden Sie es erneut: Wir tun das
    nicht für Sie. Ob es bereits angenommen war, können wir nicht nachweisen. Wird ein Nachweis wiederhergestellt,
    senden wir ihn Ihnen.
report-undecidable-save =
    Bitte sichern Sie Ihre Nachricht und deren Anhänge. Nach dem { $date } bewahren wir keinen Inhalt dieses
    Einschreibens mehr auf, und ein später ausgestellter Nachweis enthält ihn nicht.
report-was-undecidable = Aus technischen Gründen hatten wir keine Antwort auf dieses Einschreiben mehr entgegengenommen.
report-invitation-unconfirmed =
    Nach einer technischen Störung können wir nicht sagen, ob wir die Einladung zu Ihrem Einschreiben an { $recipient }
    versandt haben. Der Empfänger weiß womöglich nichts davon.
report-invitation-unconfirmed-advice =
    Von uns aus senden wir die Einladung nicht erneut. Wird das Einschreiben noch benötigt, senden Sie bitte eine
    Erinnerung, die den Link enthält, oder bitten Sie uns um den Versand. Andernfalls ziehen Sie es zurück.
report-lost =
    Nach einer technischen Störung haben wir unsere Aufzeichnungen zu Ihrem E-Mail-Einschreiben an { $recipient }
    verloren. Sein Link funktioniert nicht mehr, und Sie erhalten dazu keine weitere Benachrichtigung. Das liegt nicht
    am Empfänger.
report-lost-certificate =
    Es war bereits abgeschlossen. Bitte bewahren Sie den beigefügten Nachweis auf, der das Ergebnis nennt.
report-lost-resend =
    Ob es angenommen wurde, können wir Ihnen nicht sagen. Falls Sie noch keinen Zustellnachweis haben, senden Sie es
    bitte erneut: Wir tun das nicht für Sie.
report-link-disabled =
    Wir haben den Link gesperrt, mit dem { $recipient } auf Ihr Einschreiben antwortet. Es kann auf unseren Seiten daher
    nicht mehr angenommen werden. Wir senden keine weiteren Erinnerungen. Bitte wenden Sie sich auf anderem Weg an den
    Empfänger.
report-provider-withdrew =
    Diese Rücknahme haben wir als Ihr Anbieter veranlasst. Bitte wenden Sie sich an uns, falls Sie sie nicht erwartet
    haben.
report-outage =
    Unser Dienst war ausgefallen, während Ihr Einschreiben offen war. Das kann { $recipient } an der Antwort gehindert
    haben: { $period }.
report-invitation-late =
    Wir haben die Einladung an { $recipient } verspätet versandt, sodass weniger Zeit für die Antwort blieb.
report-page-failed =
    Die Seite, auf der { $recipient } Ihr Einschreiben beantwortet, wurde aufgerufen, zeigte aber einen technischen
    Fehler.
report-mail-unavailable =
    Wegen einer Störung unseres Dienstes konnten wir unsere Kopie Ihres Einschreibens nicht lesen. Ohne sie kann
    { $recipient } es auf unseren Seiten nicht annehmen. Bitte senden Sie es sicherheitshalber erneut.
report-chose-to-accept = { $recipient } hat die Annahme gewählt, doch diese Antwort wurde nicht abgeschlossen.
report-chose-to-decline = { $recipient } hat die Ablehnung gewählt, doch diese Antwort wurde nicht abgeschlossen.
report-confirmation-awaited =
    Die Antwort erforderte eine Bestätigung durch { $provider } und danach einen letzten Schritt auf unserer Seite.
report-display-failed =
    { $recipient } hat Ihr Einschreiben angenommen, doch eine Störung unseres Dienstes verhinderte die Anzeige.
    Möglicherweise wurde es noch nicht gelesen.
report-notice-failed = Unsere E-Mail, die { $recipient } die Annahme bestätigt, konnte nicht zugestellt werden.
report-new-certificate =
    Die angehängte Datei certificate.pdf enthält diese Meldung. Bitte bewahren Sie sie mit dem früheren Nachweis auf.
timeline-invited = Einladung versendet
timeline-link-sent = Einladung nur als Link versendet
timeline-server-accepted = Vom Mailserver des Empfängers angenommen
timeline-relayed = Vom nächsten Mailserver angenommen
timeline-delayed = Einladung verzögert
timeline-held = Einladung von einem Filter zurückgehalten
timeline-filtered = Einladung mit Anhang abgewiesen
timeline-provider-refused = Ein Mailserver hat E-Mails unseres Dienstes abgewiesen
timeline-bounced = Einladung unzustellbar
timeline-forwarding-failed = An einer Weiterleitungsadresse unzustellbar
timeline-replied = Automatische Antwort erhalten
timeline-unknown-report = Unklare Zustellmeldung erhalten
timeline-reminded = Erinnerung versendet
timeline-reminder-bounced = Erinnerung oder spätere Einladung unzustellbar
timeline-notification-bounced = Mitteilung an den Absender unzustellbar
timeline-code-sent = Code per E-Mail versendet
timeline-code-failed = Code konnte nicht zugestellt werden
timeline-sms-sent = Code an den SMS-Dienst übergeben
timeline-sms-failed = Problem beim Versand der SMS
timeline-login-failed = Anmeldung fehlgeschlagen
timeline-confirmer-failed = Bestätigung durch den zweiten Anbieter fehlgeschlagen
timeline-outage = Ausfall des Dienstes
timeline-outage-corrected = Widerrufene Angabe: Ausfall des Dienstes
timeline-records-lost = Aufzeichnungen des Anbieters verloren
timeline-undecidable = Annahme aus technischen Gründen nicht mehr möglich
timeline-link-disabled = Link des Empfängers vom Anbieter gesperrt
timeline-provider-withdrew = Rücknahme vom Anbieter veranlasst
timeline-erased = Inhalt vom Anbieter gelöscht
timeline-invitation-late = Einladung verspätet versandt, dadurch weniger Zeit für die Antwort
timeline-invitation-unsent = Einladung nicht vor Ablauf der Frist versandt
timeline-invitation-unconfirmed = Versand der Einladung nicht feststellbar
timeline-page-failed = Die Seite des Empfängers zeigte einen technischen Fehler
timeline-mail-unavailable = Die Kopie der E-Mail beim Anbieter fehlte oder war beschädigt
timeline-chose-to-accept = Empfänger wählte die Annahme
timeline-chose-to-decline = Empfänger wählte die Ablehnung
timeline-confirmation-awaited = Antwort bedurfte der Bestätigung eines zweiten Anbieters
timeline-display-failed = Die angenommene E-Mail konnte nicht angezeigt werden
timeline-displayed = Die angenommene E-Mail wurde angezeigt
timeline-notice-failed = Mitteilung über die Annahme war dem Empfänger nicht zustellbar
timeline-withdrawal-notice-failed = Mitteilung über den Rückzug war dem Empfänger nicht zustellbar
timeline-answer-failed = Antwort konnte nicht erfasst werden
timeline-authenticated = Empfänger authentifiziert
