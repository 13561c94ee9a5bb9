### The delivery certificate, in German.

certificate-title = Nachweis zu einem E-Mail-Einschreiben
certificate-issued-for = Ausgestellt von { $provider } für { $customer }
certificate-recipient-copy = Ausfertigung für den Empfänger
certificate-code-points =
    Zeichen, die in den Schriften fehlen, sind als Unicode-Codepunkte in der Form [U+…] gedruckt.
certificate-continued = So prüfen Sie diesen Nachweis: siehe nächste Seite
certificate-page = Seite { $page } von { $pages }

## Outcomes: heading, sentence, and the label of the recorded time

certificate-posted-heading = Signiert und zeitgestempelt
certificate-posted =
    Diese signierte E-Mail von { $from } an { $to } lag zur unten genannten Zeit vor. Das beweist nicht, dass sie
    versandt wurde.
certificate-posted-time = Lag spätestens vor am
certificate-released-heading = Zugestellt
certificate-released =
    { $to } hat diese E-Mail von { $from } fristgerecht angenommen, laut einer im Namen des Empfängers signierten
    Empfangsbestätigung.
certificate-released-time = Angenommen
certificate-refused-heading = Annahme verweigert
certificate-refused =
    { $to } hat diese E-Mail von { $from } abgelehnt, laut einer im Namen des Empfängers signierten Erklärung. Die
    Server geben sie nicht mehr frei.
certificate-refused-time = Abgelehnt
certificate-expired-heading = Nicht rechtzeitig angenommen
certificate-expired =
    Bis zum Ablauf der Frist wurde keine Annahme dieser E-Mail von { $from } an { $to } verzeichnet. Die Server geben
    sie nicht mehr frei.
certificate-expired-time = Abgelaufen
certificate-withdrawn-heading = Zurückgezogen
certificate-withdrawn =
    Diese E-Mail von { $from } an { $to } wurde zurückgezogen, bevor sie angenommen wurde. Die Server geben sie nicht
    mehr frei.
certificate-withdrawn-time = Zurückgezogen
certificate-undeliverable-heading = Als unzustellbar zurückgezogen
certificate-undeliverable =
    Diese E-Mail von { $from } an { $to } wurde zurückgezogen. Laut dem Anbieter des Absenders war sie nicht zustellbar.
certificate-undeliverable-time = Zurückgezogen
certificate-lead-sender =
    Das beruht auf den Servern von „{ $cluster }“ und auf der Identifizierung des Absenders durch „{ $authority }“.
certificate-lead-relies =
    Das beruht auf der Identifizierung des Empfängers durch „{ $authority }“. Kein zweiter Anbieter hat es bestätigt.
certificate-lead-confirmed = Bestätigt von „{ $authority }“ als zweitem Anbieter.
certificate-discloses-heading = Diese Datei legt das Schreiben offen
certificate-discloses = Wer sie erhält, auch der Empfänger, kann das Schreiben lesen, ohne es anzunehmen.

## What the cluster proves

certificate-proved = Von den bescheinigenden Servern bewiesen
certificate-proof-details = Einzelheiten des Beweises
certificate-number = Sendungsnummer
certificate-from = Von
certificate-to = An
certificate-deadline = Frist
certificate-created = Versiegelt
certificate-created-value = { $time } (nach der Uhr des Absenders)
certificate-recipient = Empfänger identifiziert von
certificate-sender = Absender identifiziert von
certificate-certified = { $authority }; dort wurde der Signaturschlüssel für { $address } beglaubigt
certificate-nobody = niemandem: Dieser Beweis enthält keine Signatur des Empfängers
certificate-decided-by = Entschieden von
certificate-confirmed-by = Zeitstempel von
certificate-servers = { $names }: { $count } der { $members } Server von „{ $cluster }“
certificate-exchange = Vorgang
certificate-cluster = Cluster
certificate-times-utc = Alle Zeiten in UTC (Weltzeit). In Mitteleuropa ist es eine Stunde später, im Sommer zwei.
certificate-times-local = Zeitzone, wo keine andere genannt ist: { $zone }.
certificate-relies = Die Identifizierungsstellen (Zertifizierungsstellen, CAs), auf denen dieser Beweis beruht
certificate-ca-powers = Was diese CA kann
certificate-ca-as-sender = Ihr Betreiber hätte im Namen des Absenders signieren können.
certificate-ca-as-recipient = Ihr Betreiber hätte im Namen des Empfängers signieren können.
certificate-ca-states = Was diese CA angibt
certificate-ca-authenticated = Sie hat den Empfänger authentifiziert durch { $method }.
certificate-ca-any = Sie darf jede Adresse zertifizieren.
certificate-ca-only = Sie darf nur { $domains } zertifizieren.
certificate-ca-only-more = Sie darf nur bestimmte Domains zertifizieren: { $domain } und { $count } weitere.
certificate-ca-only-some = Sie darf nur bestimmte Domains zertifizieren (insgesamt { $count }).
certificate-ca-fingerprint = Ihr Fingerabdruck
certificate-caution = Achtung
certificate-ca-bypassed =
    Die Server kennen eine Identifizierungsstelle eigens für { $domain }, die nicht verwendet wurde.
certificate-ca-same =
    Dieselbe Identifizierungsstelle hat beide Parteien identifiziert. Ihr Betreiber hätte diesen Beweis allein erzeugen
    können.
certificate-confirmer = Bestätigt von
certificate-confirmer-value =
    { $authority }; hat nach eigener Angabe das Postfach des Empfängers geprüft und dieselbe Antwort erhalten am
    { $time }

## The content

certificate-content = Die E-Mail, die der Absender signiert hat
certificate-subject = Betreff
certificate-message-id = Message-ID
certificate-attachment = Anhang
certificate-attachment-value = { $name } ({ $bytes } Bytes)
certificate-unnamed = ohne Namen
certificate-attachments = Anhänge
certificate-no-attachments = keine
certificate-unlisted-attachments = nicht aufgeführt, weil die Nachricht zu viele oder zu tief verschachtelte Teile hat
certificate-more-attachments = { $count } weitere, die hier nicht aufgeführt sind

## The provider's word

certificate-stated = Angaben des Anbieters, nicht von den Servern bewiesen
certificate-stated-subject = (laut Absender; nicht bewiesen) { $subject }
certificate-event-proved = { $event } (oben bewiesen)
certificate-event-submitted = Vom Absender entgegengenommen
certificate-event-invitation-sent = Einladung an den Mailserver übergeben
certificate-event-link-sent = Einladung nur als Link versendet, ohne die versiegelte Nachricht
certificate-event-server-accepted = Einladung vom Mailserver des Empfängers angenommen
certificate-event-invitation-relayed = Einladung vom nächsten Mailserver angenommen (nicht sicher der des Empfängers)
certificate-event-invitation-filtered = Einladung mit Anhang abgewiesen
certificate-event-provider-refused = Ein Mailserver wies E-Mails des Anbieters ab
certificate-event-invitation-held = Einladung laut Meldung von einem Filter zurückgehalten
certificate-event-forwarding-failed = Einladung an einer Weiterleitungsadresse unzustellbar
certificate-event-reminder-bounced = Erinnerung oder spätere Einladung unzustellbar
certificate-event-reply-received = Antwort auf die Einladung erhalten (Verfasser nicht geprüft)
certificate-event-report-received = Nicht auswertbare Zustellmeldung erhalten
certificate-event-code-failed = Code konnte nicht per E-Mail zugestellt werden
certificate-event-sms-failed = Problem beim Versand des Codes per SMS
certificate-event-login-failed = Erforderliche Anmeldung fehlgeschlagen
certificate-event-confirmer-failed = Bestätigung durch den zweiten Anbieter fehlgeschlagen
certificate-event-answer-failed = Die Antwort des Empfängers konnte nicht erfasst werden
certificate-event-outage = Ausfall des Dienstes
certificate-event-outage-corrected = Widerrufene Angabe: Ausfall des Dienstes
certificate-event-records-lost = Aufzeichnungen des Anbieters verloren
certificate-event-undecidable = Annahme aus technischen Gründen nicht mehr möglich
certificate-event-link-disabled = Link des Empfängers vom Anbieter gesperrt
certificate-event-provider-withdrew = Rücknahme vom Anbieter veranlasst
certificate-event-content-erased = Inhalt vom Anbieter gelöscht
certificate-event-invitation-late = Einladung verspätet versandt, dadurch weniger Zeit für die Antwort
certificate-event-invitation-unsent = Einladung nicht vor Ablauf der Frist versandt
certificate-event-invitation-unconfirmed = Versand der Einladung nicht feststellbar
certificate-event-page-failed = Die Seite des Empfängers zeigte einen technischen Fehler
certificate-event-mail-unavailable = Die Kopie der E-Mail beim Anbieter fehlte oder war beschädigt
certificate-event-chose-to-accept = Empfänger wählte die Annahme
certificate-event-chose-to-decline = Empfänger wählte die Ablehnung
certificate-event-confirmation-awaited = Antwort bedurfte der Bestätigung eines zweiten Anbieters
certificate-event-display-failed = Die angenommene E-Mail konnte nicht angezeigt werden
certificate-event-displayed = Die angenommene E-Mail wurde angezeigt
certificate-event-notice-failed = Mitteilung über die Annahme war dem Empfänger nicht zustellbar
certificate-event-until = { $event } bis { $until }
certificate-timeline = Verlauf
certificate-see-details = Siehe den Verlauf am Ende
certificate-obstacle-outage = Laut Anbieter war sein Dienst von { $from } bis { $until } ausgefallen.
certificate-obstacle-outages = Es war nicht der einzige Ausfall.
certificate-obstacle-outage-corrected = Der Anbieter hat eine frühere Angabe zu einem Ausfall berichtigt.
certificate-obstacle-records-lost = Laut Anbieter sind seine Aufzeichnungen für einen Teil dieser Zeit verloren.
certificate-obstacle-undecidable = Laut Anbieter nahm er aus technischen Gründen keine Antwort mehr entgegen.
certificate-obstacle-link-disabled =
    Laut Anbieter hat er den Link des Empfängers vor Ablauf der Frist gesperrt, was eine Antwort verhindert haben kann.
certificate-obstacle-provider-withdrew = Laut Anbieter hat er die Rücknahme selbst veranlasst.
certificate-obstacle-late =
    Laut Anbieter wurde die Einladung verspätet versandt, sodass weniger Zeit für die Antwort blieb.
certificate-obstacle-unsent = Laut Anbieter konnte die Einladung nicht vor Ablauf der Frist versandt werden.
certificate-obstacle-unconfirmed =
    Nach Angabe des Anbieters ist nicht bekannt, ob er die Einladung versandt hat. Der Empfänger hat daher womöglich
    nie von dieser E-Mail erfahren.
certificate-obstacle-delayed =
    Laut Anbieter war die Einladung verzögert, und eine rechtzeitige Zustellung wurde nicht gemeldet. Der Empfänger
    wusste möglicherweise nichts von dieser E-Mail.
certificate-obstacle-bounced =
    Laut Anbieter kam die Einladung als unzustellbar zurück. Der Empfänger wusste möglicherweise nichts von dieser
    E-Mail.
certificate-obstacle-blocked =
    Laut Anbieter hat ein Mailserver die Einladung abgewiesen oder zurückgehalten. Der Empfänger wusste möglicherweise
    nichts von dieser E-Mail.
certificate-obstacle-mail =
    Laut Anbieter fehlte seine Kopie der E-Mail oder war beschädigt, was eine Antwort verhindert haben kann.
certificate-obstacle-accept =
    Laut Anbieter wählte der Empfänger die Annahme, doch diese Antwort wurde nicht abgeschlossen.
certificate-obstacle-decline =
    Laut Anbieter wählte der Empfänger die Ablehnung, doch diese Antwort wurde nicht abgeschlossen.
certificate-obstacle-unrecorded =
    Laut Anbieter hat er keine Aufzeichnung dieser Antwort. Sie wurde mit einem Schlüssel signiert, den eine seiner
    eigenen CAs zertifiziert hat.
certificate-obstacle-display =
    Laut Anbieter verhinderte eine Störung die Anzeige der angenommenen E-Mail. Siehe seine Angaben unten.
certificate-obstacle =
    Laut Anbieter stieß ein Versuch, zu antworten, auf ein technisches Hindernis. Siehe seine Angaben unten.
certificate-event-invitation-bounced = Einladung kam als unzustellbar zurück
certificate-event-invitation-delayed = Einladung verzögert
certificate-event-authenticated = Empfänger authentifiziert
certificate-event-reminder-sent = Erinnerung gesendet
certificate-event-code-sent = Code per E-Mail gesendet
certificate-event-sms-code-sent = Code an den SMS-Dienst übergeben
certificate-more-events = { $count } weitere Ereignisse sind hier nicht aufgeführt
certificate-authenticated = Empfänger authentifiziert durch
certificate-method-email-code = den Link in der Einladung und einen Code an dasselbe Postfach
certificate-method-passphrase = Zugang zum Postfach und eine Passphrase vom Absender
certificate-method-sms-code = Zugang zum Postfach und einen Code per SMS
certificate-method-openid-connect = Zugang zum Postfach und eine Anmeldung mit OpenID Connect
certificate-method-program = einen API-Schlüssel: Geantwortet hat ein Programm, keine Person
certificate-verified-name = Geprüfter Name
certificate-reference = Zeichen des Absenders
certificate-content-proof = Beweis des Inhalts
certificate-content-in-opening =
    Nicht in dieser Datei. Zusätzlich nötig: die .opening-Datei des Absenders oder ein Nachweis, der das Schreiben
    enthält.
certificate-content-in-sealed-mail =
    Zu groß für diese Datei. Zusätzlich nötig: die verschlüsselte E-Mail (die .fairpost-Datei).
certificate-letter-digest = SHA-256 des Schreibens
certificate-sender-key = Schlüssel des Absenders
certificate-recipient-key = Schlüssel des Empfängers
certificate-key-held = vom Anbieter verwahrt
certificate-operators = Betreiber der Server
certificate-operators-unnamed = nicht angegeben: Fragen Sie den Anbieter
certificate-published = Cluster-ID veröffentlicht

## Limits

certificate-not-proved = Was er nicht beweist
certificate-not-read = dass jemand die E-Mail gelesen hat oder ihr zustimmt
certificate-not-known = dass der Empfänger den Inhalt kannte
certificate-not-who =
    welche Person geantwortet hat oder wer den Signaturschlüssel besaß: Bescheinigt ist nur eine Adresse
certificate-not-confirmer = dass das Zertifikat des bestätigenden Anbieters nicht widerrufen war
certificate-not-owners = dass die Server und Identifizierungsstellen verschiedene Eigentümer haben
certificate-not-silence =
    warum keine Antwort verzeichnet wurde, oder dass der Dienst für den Empfänger stets erreichbar war
certificate-not-sent = dass die E-Mail abgeschickt wurde oder ankam
certificate-not-arrived = dass die E-Mail im Postfach des Empfängers ankam
certificate-not-why = wer die E-Mail zurückgezogen hat und warum: Das ist die Angabe des Anbieters
certificate-not-opened =
    dass die versiegelte E-Mail beim Öffnen diesen Inhalt gezeigt hätte: Bewiesen ist nur, dass der Absender ihn
    signiert hat

## Embedded files

certificate-inside = Was darin steckt
certificate-attached = An dieser Datei hängen: { $files }.
certificate-file-proof = der Beweis
certificate-file-posting = der Einlieferungsbeweis
certificate-file-mail = die versiegelte E-Mail
certificate-file-opening = die E-Mail mit ihrer Offenlegung
certificate-mail-absent = Die E-Mail ist nicht enthalten.
certificate-mail-readable = Wer diese Datei hat, kann die E-Mail lesen.
certificate-mail-shown = Die Prüfseite zeigt und druckt den Text der E-Mail.
certificate-mail-locked = Diese Datei öffnet die E-Mail nicht.

## Verification

certificate-check = So wird er geprüft
certificate-unsealed =
    Diese Seite fasst nur zusammen, und jeder könnte eine solche drucken. Es zählt der Beweis in dieser Datei.
certificate-sealed =
    Diese Datei wurde mit einem elektronischen Siegel ausgestellt, das PDF-Programme anzeigen. Fehlt es oder ist es
    gebrochen, kann jeder diese Seiten geändert haben. Der Beweis darin hängt nicht davon ab. Ein Ausdruck enthält
    keines von beiden.
certificate-check-page = Ziehen Sie diese Datei auf die Fairpost-Prüfseite, die nichts hochlädt:
certificate-check-command =
    Jeder kann den Beweis ohne Netz prüfen, mit der Fairpost-Prüfseite (verify.html) oder dem freien Programm fairpost:
certificate-check-trust =
    Die Datei cluster.trust sagt, welche Server gemeint sind. Holen Sie sie bei deren Betreibern oder bei jemand
    anderem, dem Sie vertrauen: nicht bei dem, der Ihnen diesen Nachweis gab.
certificate-help = Hilfe

## Dates. The lists begin with Monday and January

certificate-moment = { $weekday }, { $day }. { $month } { $year }, { $time } Uhr { $zone }
certificate-day = { $day }. { $month } { $year }
certificate-clock = { $time } { $zone }
certificate-weekdays = Montag Dienstag Mittwoch Donnerstag Freitag Samstag Sonntag
certificate-months = Januar Februar März April Mai Juni Juli August September Oktober November Dezember
