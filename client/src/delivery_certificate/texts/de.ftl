### The delivery certificate, in German.

certificate-title = Nachweis zu einem E-Mail-Einschreiben
certificate-issued-for = Über { $provider } für { $customer } versandt
certificate-recipient-copy = Ausfertigung für den Empfänger
certificate-page = Seite { $page } von { $pages }

## Outcomes: heading, sentence, and the label of the recorded time

certificate-posted-heading = Eingeliefert
certificate-posted = { $from } hat diese E-Mail an { $to } eingeliefert. Was aus ihr wurde, sagt dieser Nachweis nicht.
certificate-posted-time = Eingeliefert spätestens
certificate-released-heading = Zugestellt
certificate-released =
    { $to } hat diese E-Mail von { $from } vor Ablauf der Frist angenommen und den Empfang mit einer Signatur bestätigt.
certificate-released-time = Angenommen
certificate-refused-heading = Annahme verweigert
certificate-refused =
    { $to } hat diese E-Mail von { $from } abgelehnt und das signiert. Niemand kann die versiegelte E-Mail mehr öffnen.
certificate-refused-time = Abgelehnt
certificate-expired-heading = Nicht rechtzeitig angenommen
certificate-expired =
    Bis zum Ablauf der Frist wurde keine Annahme dieser E-Mail von { $from } an { $to } verzeichnet. Niemand kann die
    versiegelte E-Mail mehr öffnen.
certificate-expired-time = Abgelaufen
certificate-withdrawn-heading = Zurückgezogen
certificate-withdrawn =
    Diese E-Mail von { $from } an { $to } wurde zurückgezogen, bevor sie angenommen wurde. Niemand kann die versiegelte
    E-Mail mehr öffnen.
certificate-withdrawn-time = Zurückgezogen
certificate-undeliverable-heading = Als unzustellbar zurückgezogen
certificate-undeliverable =
    Der Anbieter des Absenders hat diese E-Mail von { $from } an { $to } zurückgezogen, weil sie nicht zugestellt werden
    konnte. Niemand kann die versiegelte E-Mail mehr öffnen.
certificate-undeliverable-time = Zurückgezogen

## What the cluster proves

certificate-proved = Vom Cluster bewiesen
certificate-from = Von
certificate-to = An
certificate-deadline = Frist
certificate-created = Versiegelt
certificate-created-value = { $time } (nach der Uhr des Absenders)
certificate-recipient = Empfänger bestätigt von
certificate-sender = Absender bestätigt von
certificate-certified = { $authority }; dort wurde der Signaturschlüssel für { $address } beglaubigt
certificate-nobody = niemandem: Der Empfänger hat nichts signiert
certificate-decided-by = Entschieden von
certificate-confirmed-by = Bestätigt von
certificate-servers = { $names }: { $count } der { $members } unabhängigen Server von „{ $cluster }“
certificate-exchange = Vorgang
certificate-cluster = Cluster
certificate-times-utc = Alle Zeiten in UTC (Weltzeit). In Mitteleuropa ist es eine Stunde später, im Sommer zwei.
certificate-times-local = Alle Zeiten in der Zeitzone { $zone }.

## The content

certificate-content = Die E-Mail, die der Absender signiert hat
certificate-subject = Betreff
certificate-message-id = Message-ID
certificate-attachment = Anhang
certificate-attachment-value = { $name } ({ $bytes } Bytes)
certificate-unnamed = ohne Namen
certificate-attachments = Anhänge
certificate-no-attachments = keine
certificate-more-attachments = { $count } weitere, die hier nicht aufgeführt sind

## The provider's word

certificate-stated = Angaben des Anbieters, nicht vom Cluster bewiesen
certificate-stated-subject = (laut Absender; nicht bewiesen) { $subject }
certificate-event-proved = { $event } (oben bewiesen)
certificate-event-submitted = Vom Absender entgegengenommen
certificate-event-invitation-sent = Einladung an den Mailserver übergeben
certificate-event-invitation-bounced = Einladung kam als unzustellbar zurück
certificate-event-invitation-delayed = Einladung verzögert
certificate-event-authenticated = Empfänger authentifiziert
certificate-event-reminder-sent = Erinnerung gesendet
certificate-event-code-sent = Code per E-Mail gesendet
certificate-event-sms-code-sent = Code per SMS gesendet
certificate-more-events = { $count } weitere Ereignisse sind hier nicht aufgeführt
certificate-authenticated = Empfänger authentifiziert durch
certificate-method-email-code = den Link in der Einladung und einen Code an dasselbe Postfach
certificate-method-passphrase = Zugang zum Postfach und eine Passphrase vom Absender
certificate-method-sms-code = Zugang zum Postfach und einen Code per SMS
certificate-method-openid-connect = Zugang zum Postfach und eine Anmeldung mit OpenID Connect
certificate-verified-name = Geprüfter Name

## Limits

certificate-not-proved = Was er nicht beweist
certificate-not-read = dass jemand die E-Mail gelesen hat oder ihr zustimmt
certificate-not-known = dass der Empfänger den Inhalt kannte: Niemand konnte die E-Mail öffnen
certificate-not-who =
    wer am Computer des Empfängers saß: Die oben genannte Stelle bürgt dafür, dass der Signaturschlüssel zur Adresse
    gehört
certificate-not-sent = dass die E-Mail abgeschickt wurde oder ankam
certificate-not-arrived = dass die E-Mail im Postfach des Empfängers ankam
certificate-not-why = wer die E-Mail zurückgezogen hat und warum: Das ist die Angabe des Anbieters
certificate-not-opened =
    dass sich die versiegelte E-Mail zu diesem Inhalt geöffnet hätte: Die Offenlegung beweist nur, dass sich der
    Absender auf ihn festgelegt hat

## Embedded files

certificate-inside = Was darin steckt
certificate-attached = An dieser Datei hängen: { $files }.
certificate-file-proof = der Beweis
certificate-file-posting = der Einlieferungsbeweis
certificate-file-mail = die versiegelte E-Mail
certificate-file-opening = die E-Mail mit ihrer Offenlegung
certificate-mail-absent = Die E-Mail ist nicht enthalten.
certificate-mail-readable = Wer diese Datei hat, kann die E-Mail lesen.
certificate-mail-locked = Diese Datei öffnet die E-Mail nicht.
certificate-mail-pending = Geben Sie sie nicht dem Empfänger: Er könnte die E-Mail sonst lesen, ohne sie anzunehmen.

## Verification

certificate-check = So wird er geprüft
certificate-unsealed =
    Diese Seite fasst nur zusammen, und jeder könnte eine solche drucken. Es zählt der Beweis in dieser Datei.
certificate-sealed =
    Diese Datei trägt das elektronische Siegel ihres Ausstellers, das PDF-Programme anzeigen. Das Siegel ist das Wort
    des Ausstellers; der Beweis darin hängt nicht davon ab. Ein Ausdruck enthält keines von beiden.
certificate-check-page = Ziehen Sie diese Datei auf die Fairpost-Prüfseite, die nichts hochlädt:
certificate-check-command =
    Jeder kann den Beweis ohne Netz prüfen, mit der Fairpost-Prüfseite (verify.html) oder dem freien Programm fairpost:
certificate-check-trust =
    Die Datei cluster.trust sagt, welche Server gemeint sind. Holen Sie sie bei deren Betreibern oder bei jemand
    anderem, dem Sie vertrauen: nicht bei dem, der Ihnen diesen Nachweis gab.
certificate-help = Hilfe

## Dates. The lists begin with Monday and January

certificate-moment = { $weekday }, { $day }. { $month } { $year }, { $time } Uhr { $zone }
certificate-weekdays = Montag Dienstag Mittwoch Donnerstag Freitag Samstag Sonntag
certificate-months = Januar Februar März April Mai Juni Juli August September Oktober November Dezember
