## Copies of the outcome, and the notice of a withdrawal

inform-copy-subject = { $outcome }: Einschreiben an { $recipient }
inform-copy = { $sender } hat uns gebeten, Ihnen das Ergebnis dieses Einschreibens mitzuteilen. Sie müssen nichts tun.
inform-copy-whole =
    Der Nachweis ist beigefügt. Behandeln Sie ihn vertraulich: Er kann den Inhalt des Einschreibens offenlegen.
inform-copy-without-content = Der Nachweis ist beigefügt, ohne den Inhalt des Einschreibens.
inform-withdrawn-subject = Zurückgezogen: Einschreiben von { $sender }
inform-withdrawn =
    { $sender } hat das Einschreiben vom { $sent } zurückgezogen. Es lässt sich nicht mehr öffnen. Sie müssen nichts
    tun.
inform-withdrawn-reason = Begründung des Absenders
inform-readable-until = Das Einschreiben ist hier bis { $time } abrufbar. Bitte speichern Sie es vorher.

## The portal: signing in

portal-sign-in = Anmelden
portal-sign-in-intro = Einschreiben senden, die Zustellung verfolgen und Nachweise herunterladen.
portal-sign-in-tab = Anmelden (neuer Tab)
portal-sign-out = Abmelden
portal-address = Geschäftliche E-Mail-Adresse
portal-continue = Weiter
portal-use-code = Code per E-Mail senden
portal-no-account = Mit dieser Adresse ist keine Anmeldung möglich. Prüfen Sie sie, oder wenden Sie sich an Ihre IT.
portal-no-code = Ihre Organisation erlaubt keine Codes. Wählen Sie „Weiter“, um sich mit Ihrem Firmenkonto anzumelden.
portal-code-title = Prüfen Sie Ihren Posteingang
portal-code-sent = Geben Sie den Code ein, den wir an { $address } gesendet haben. Er ist 15 Minuten gültig.
portal-code = Code (neun Ziffern)
portal-code-wrong = Dieser Code ist falsch oder abgelaufen.
portal-code-paused = Zu viele Versuche. Bitte versuchen Sie es nach { $time } erneut.
portal-code-subject = Ihr Anmeldecode für Einschreiben
portal-code-warning =
    Der Code ist 15 Minuten gültig. Geben Sie ihn nur auf { $url } ein und nicht an andere weiter. Wenn Sie ihn nicht
    angefordert haben, ignorieren Sie diese Nachricht.
portal-login-invalid = Die Anmeldung wurde abgebrochen oder ist abgelaufen. Bitte versuchen Sie es erneut.
portal-login-refused = Dieses Konto hat keinen Zugriff. Verwenden Sie Ihr Firmenkonto, oder wenden Sie sich an Ihre IT.
portal-login-unavailable =
    Die Anmeldung mit Ihrem Firmenkonto ist zurzeit nicht möglich. Bitte versuchen Sie es später erneut.
portal-login-other-account =
    Ihr Konto oder Ihre Adresse hat sich seit der letzten Anmeldung geändert. Bitte wenden Sie sich an unseren Support.
portal-expired-title = Bitte erneut anmelden
portal-expired =
    Ihre Sitzung ist beendet. Ihre Eingaben bleiben auf dieser Seite erhalten: Lassen Sie sie offen, melden Sie sich an
    und fahren Sie dann hier fort.
portal-attach-again = Die soeben gewählten Dateien müssen Sie erneut anhängen.
portal-signed-in-title = Sie sind angemeldet
portal-signed-in = Schließen Sie diesen Tab und fahren Sie im vorherigen fort.

## The portal: writing a mail

portal-new = Neues Einschreiben
portal-new-short = Verfassen
portal-name = Absendername
portal-name-hint = Ohne Angabe: { $name }
portal-to-hint =
    Sie können eine Liste aus Outlook einfügen. Jeder Empfänger erhält ein eigenes Einschreiben und sieht die anderen
    nicht.
portal-subject = Betreff
portal-text = Nachricht
portal-text-hint = Der Empfänger sieht Betreff, Nachricht und Anhänge erst nach der Annahme.
portal-options = Zustelloptionen
portal-last-day = Letzter Tag für die Annahme
portal-last-day-hint = Ohne Angabe: der { $days }. Tag nach dem Versand.
portal-reminders = Erinnerungen
portal-reminders-hint = Tage nach dem Versand, zum Beispiel: 1, 2
portal-factor = Zusätzliche Identitätsprüfung
portal-factor-hint = Wird zusätzlich zum Zugriff auf das Postfach verlangt.
portal-factor-sms = Code per SMS
portal-none = Keine
portal-choose = Bitte wählen
portal-passphrase-hint = Leer lassen, um eines erzeugen zu lassen. Teilen Sie es per Telefon oder Brief mit.
portal-phone = Mobilnummer des Empfängers
portal-confirmer = Bestätigung durch einen zweiten Anbieter
portal-waive = Empfänger mit eigenem Konto
portal-waive-card = Über unsere Webseite zustellen
portal-waive-factor = An ihr Konto zustellen
portal-waive-hint =
    Die Zustellung an ihr Konto nutzt ihren eigenen Schlüssel, aber ohne zusätzliche Prüfung und ohne Bestätigung des
    zweiten Anbieters.
portal-language = Sprache von Einladung und Nachweis
portal-reference = Aktenzeichen
portal-reference-hint = Für Ihre Unterlagen. Der Empfänger sieht es nicht.
portal-copy = Kopie des Ergebnisses an
portal-copy-hint = Diese Personen müssen nichts annehmen und sehen den Inhalt nur, wenn der Empfänger angenommen hat.
portal-files-hint = Dateien auswählen oder hier ablegen. Insgesamt bis zu { $size }.
portal-remove = Entfernen
portal-cancel = Abbrechen
portal-review = Prüfen und senden
portal-save = Entwurf speichern
portal-saved = Entwurf gespeichert
portal-drafts = Entwürfe
portal-no-drafts = Sie haben keine Entwürfe
portal-drafts-kept = Nur Sie sehen Ihre Entwürfe. Diese werden 30 Tage nach der letzten Änderung gelöscht.
portal-discard = Löschen
portal-discard-title = Diesen Entwurf löschen?
portal-discard-meaning = Sein Text und seine Dateien werden gelöscht. Das kann nicht rückgängig gemacht werden.
portal-your-letter = Ihr Schreiben, das der Empfänger nach der Annahme sieht
portal-your-invitation = Zuerst erhält der Empfänger diese Einladung
portal-replaces = Dies ersetzt das Schreiben an { $recipient }
portal-replaces-hint =
    Es gilt dann als erledigt und entfällt beim Postversand. Lassen Sie das Kästchen leer, wenn Sie an jemand anderen
    schreiben.
portal-replace-question =
    Das kopierte Schreiben an { $recipient } kann noch angenommen und gelesen werden. Was soll damit geschehen?
portal-replace-withdraw = Zurückziehen: Dieses Schreiben ersetzt es
portal-replace-keep = Offen lassen, obwohl dieses Schreiben es ersetzt
portal-replace-separate = Offen lassen: Dies ist ein eigenes Schreiben
portal-copied-accepted =
    { $recipient } hat das kopierte Schreiben angenommen und kann es lesen. Es lässt sich nicht mehr zurückziehen.
portal-not-sent-yet = Es wurde noch nichts gesendet. Prüfen Sie die Angaben unten, und senden Sie erneut.
portal-send = Einschreiben senden
portal-edit = Bearbeiten
portal-sending =
    Ihr Einschreiben wird verschlüsselt. Bei großen Dateien kann das einige Minuten dauern. Diese Seite zeigt das
    Ergebnis an.

## The portal: problems with a mail

portal-no-recipient = Geben Sie mindestens einen Empfänger an.
portal-bad-address = „{ $entry }“ ist keine gültige E-Mail-Adresse. Mit Namen schreiben Sie: Ben Meier <ben@example.net>
portal-rows-without-address = Ergänzen oder löschen Sie die Zeilen ohne E-Mail-Adresse: { $rows }.
portal-possible-heading = Die erste Zeile ist vielleicht eine Überschrift.
portal-quoted = „{ $text }“
portal-too-many-addresses = Geben Sie höchstens { $limit } Adressen an.
portal-copy-is-recipient = Ein Empfänger kann nicht zugleich eine Kopie des Ergebnisses erhalten.
portal-bad-sender = Sie dürfen nicht von dieser Adresse senden.
portal-no-subject = Geben Sie einen Betreff an.
portal-no-content = Schreiben Sie eine Nachricht oder hängen Sie eine Datei an.
portal-too-long = Verwenden Sie höchstens { $limit } Zeichen.
portal-bad-date = Geben Sie ein gültiges Datum an.
portal-bad-last-day = Wählen Sie einen letzten Tag innerhalb der nächsten { $limit } Tage.
portal-bad-reminders = Geben Sie bis zu fünf Erinnerungen als Anzahl von Tagen an, alle vor Ablauf der Frist.
portal-bad-passphrase = Das Kennwort muss 6 bis 200 Zeichen haben, ohne Leerzeichen und Bindestriche.
portal-bad-sms-tag =
    { $tag } im Betreff verlangt einen Code per SMS, der so nicht gesendet werden kann. Bitte korrigieren oder entfernen
    Sie die Angabe.
portal-bad-phone = Geben Sie die Mobilnummer des Empfängers mit Landesvorwahl an, zum Beispiel +41 79 123 45 67.
portal-sms-one-recipient = Ein Einschreiben mit Code per SMS kann nur einen Empfänger haben.
portal-bad-confirmer =
    Dieser Anbieter kann ein Einschreiben an { $recipient } nicht bestätigen. Wählen Sie einen anderen oder keinen.
portal-has-account =
    { $recipient } hat ein Konto für Einschreiben, in dem zusätzliche Prüfungen nicht gelten. Wählen Sie die Art der
    Zustellung.
portal-too-large-for-account =
    Die Dateien sind zu groß für das Konto von { $recipient }. Stellen Sie über unsere Webseite zu, oder senden Sie
    kleinere Dateien.
portal-files-too-large =
    Die Anhänge eines Einschreibens dürfen { $size } nicht überschreiten. Verteilen Sie sie auf mehrere Einschreiben.
portal-files-too-many =
    Ein Einschreiben kann höchstens { $limit } Dateien haben. Fassen Sie sie in einer ZIP-Datei zusammen.
portal-file-empty = { $name } ist leer. Diese und die folgenden Dateien wurden nicht angehängt.
portal-file-twice =
    Eine Datei namens { $name } ist bereits angehängt. Die neue und die folgenden Dateien wurden nicht hinzugefügt.
portal-file-lost = Ein Anhang ist nicht mehr verfügbar. Entfernen Sie die Dateien und hängen Sie sie erneut an.
portal-daily-limit =
    Ihre Organisation hat ihr Tageslimit für solche Einschreiben erreicht. Versuchen Sie es morgen erneut, oder wenden
    Sie sich an unseren Support.
portal-quota =
    Der Speicherplatz Ihrer Organisation reicht für dieses Einschreiben nicht aus. Senden Sie kleinere Dateien, oder
    wenden Sie sich an unseren Support.
portal-upload-failed = Das Hochladen wurde nicht abgeschlossen. Bitte wählen Sie die Datei erneut.
portal-upload-omit = Ohne diese Dateien fortfahren
portal-upload-folder = Ein Ordner lässt sich nicht hinzufügen. Öffnen Sie den Ordner und wählen Sie seine Dateien aus.
portal-offline = Der Entwurf konnte nicht gespeichert werden. Lassen Sie diese Seite offen und versuchen Sie es erneut.
portal-too-many-drafts =
    Sie haben bereits { $limit } Entwürfe. Löschen Sie einen in einem anderen Tab und versuchen Sie es erneut.
portal-already-sent = Dieser Entwurf wurde bereits gesendet und kann nicht mehr geändert werden.
portal-changed = Der Entwurf wurde seit Ihrer Prüfung geändert und daher nicht gesendet. Bitte prüfen Sie ihn erneut.
portal-conflict =
    Dieser Entwurf wurde in einem anderen Fenster geändert. Ihre Eingaben hier wurden deshalb nicht gespeichert.
portal-conflict-show = Gespeicherte Fassung anzeigen (neuer Tab)
portal-conflict-replace = Durch diese Fassung ersetzen
portal-draft-deleted =
    Dieser Entwurf wurde samt seinen Dateien gelöscht. Ihre Eingaben hier wurden deshalb nicht gespeichert.
portal-draft-restore = Meine Eingaben als neuen Entwurf behalten
portal-outdated = Ihre Seite war nicht mehr aktuell, deshalb wurde nichts geändert. Bitte prüfen Sie den neuen Stand.
portal-doubt-deadline = Der Empfänger hat für die Annahme weniger als einen Tag Zeit: bis { $time }.
portal-doubt-name =
    Der Absendername sieht wie eine andere E-Mail-Adresse aus und erscheint deshalb nicht in der Einladung.
portal-doubt-words = Bitte prüfen Sie die Adressen. Folgendes gilt nicht als eigener Empfänger: { $words }
portal-doubt-copied =
    Dieser Entwurf wurde samt Anhängen aus einem Schreiben an { $recipient } kopiert. Prüfen Sie, ob alle Empfänger sie
    lesen dürfen.
portal-doubt-personal =
    Dieser Entwurf wurde aus einem Schreiben an { $recipient } kopiert und geht nun an eine andere Adresse. Prüfen Sie,
    was er daraus noch enthält:
portal-doubt-file = Mehrere Anhänge haben den Namen { $name }.
portal-doubt-bounced = Das letzte Einschreiben an { $recipient } war unzustellbar. Bitte prüfen Sie die Adresse.
portal-doubt-unchecked = { $recipient } kann ohne die zusätzliche Prüfung oder Bestätigung annehmen.
portal-doubt-columns =
    Mehrere Spalten Ihrer Liste enthalten Adressen, und jede Adresse erhält das Einschreiben. Zahl der Empfänger:
    { $count }.
portal-doubt-domain = Bitte prüfen Sie { $address }. Meinten Sie { $domain }?
portal-doubt-colleague =
    Sie schreiben an Ihre eigene Organisation. Diese kann das Einschreiben lesen und zurückziehen, ohne es anzunehmen.
    Wenn es darauf ankommt, senden Sie es von einer externen Adresse.
portal-doubt-second = Ein Schreiben mit diesem Betreff ist bereits an { $recipient } unterwegs oder wurde angenommen.
portal-doubt-open-link = Einschreiben anzeigen
portal-interrupted =
    Der Versand wurde unterbrochen. Senden Sie den Entwurf unverändert erneut: Niemand erhält ihn doppelt.
portal-partly-sent = Bereits gesendet an { $recipients }. Diese Empfänger erhalten es nicht erneut.
portal-malware =
    Unser Virenscanner hat in diesem Schreiben { $reason } gefunden. Es wurde nicht gesendet. Entfernen Sie die
    befallene Datei, und lassen Sie Ihren Computer prüfen. Halten Sie das für einen Irrtum, wenden Sie sich an unseren
    Support.
portal-too-large-to-scan =
    Eine Datei ist zu groß für unseren Virenscanner. Senden Sie kleinere Dateien in mehreren Schreiben.
portal-refused =
    Das Einschreiben kann nicht gesendet werden. Bitte nennen Sie unserem Support diese Meldung: { $reason }

## The portal: sent mail

portal-sent-mail = Gesendet
portal-export = CSV exportieren
portal-csv-separator = ;
portal-zip = Nachweise (ZIP)
portal-zip-remark = Bemerkung
portal-zip-open = Noch kein Ergebnis
portal-zip-missing = Nachweis fehlt
portal-zip-folder = vertraulich-mit-Briefinhalt
portal-zip-content = Inhaltsnachweis: { $name }
portal-zip-content-missing = Einlieferungsbeleg oder Inhaltsnachweis fehlt
portal-zip-content-gone =
    Mit unseren Dateien lässt sich der Inhalt nicht mehr belegen. Verwenden Sie die früher gespeicherten oder per E-Mail
    erhaltenen.
portal-zip-no-posting = Für dieses Einschreiben gibt es keinen Einlieferungsbeleg
portal-zip-incomplete =
    Fehlende Nachweise: { $count }. Sie sind in index.csv vermerkt. Versuchen Sie es später erneut, oder wenden Sie sich
    an unseren Support.
portal-whole-firm = Ganze Organisation
portal-sender = Absender
portal-bad-colleague = Geben Sie eine vollständige Adresse Ihrer Organisation an.
portal-attention = Handlungsbedarf
portal-show-all = Alle anzeigen
portal-recipient = Empfänger
portal-reference-or-number = Aktenzeichen, Nr.
portal-since = Ab Datum
portal-until = Bis Datum
portal-status = Status
portal-all = Alle
portal-search = Suchen
portal-reset = Zurücksetzen
portal-newest = Neueste
portal-older = Ältere
portal-no-mails = Noch keine Einschreiben
portal-no-mails-hint = Alles, was Sie senden, erscheint hier mit Status und Nachweisen.
portal-no-match = Keine passenden Einschreiben
portal-no-match-hint =
    Geben Sie ganze Wörter des Aktenzeichens in ihrer Reihenfolge oder alle 16 Zeichen der Sendungsnummer ein.
portal-no-match-recipient =
    Geben Sie ganze Wörter des Namens, die ganze Adresse oder einen Teil der Adresse vor dem @ ein.
portal-no-match-subject = Betreff und Nachricht werden nicht durchsucht.
portal-status-sealed = Wird gesendet
portal-status-sent = Annahme ausstehend
portal-status-problem = Zustellung prüfen
portal-status-withdrawing = Wird zurückgezogen
portal-ends = Frist endet { $remaining }
portal-decided = Datum des Ergebnisses
portal-recipient-name = Name des Empfängers
portal-day-sent = Versandtag
portal-day-decided = Tag des Ergebnisses

## The portal: one mail

portal-details = Details
portal-deadline = Frist
portal-sent-by = Gesendet von
portal-timeline = Verlauf
portal-submitted = Eingeliefert und verschlüsselt
portal-reminded-by = Erinnerung veranlasst von { $user }
portal-resent-by = Erneute Einladung veranlasst von { $user }
portal-withdrawn-by = Zurückziehen veranlasst von { $user }
portal-dismissed-by = Als erledigt markiert von { $user }
portal-erased-user = einem gelöschten Benutzer
portal-letter = Schreiben lesen
portal-letter-download = Herunterladen (.eml)
portal-letter-simplified =
    Diese Seite zeigt nur unformatierten Text. Das vollständige Original können Sie herunterladen.
portal-back = Zurück
portal-again = Erneut senden
portal-sent-again = Erneut gesendet an { $recipient }, Sendungsnummer { $number } ({ $status })
portal-replacement-of = Ersetzt das Schreiben an { $recipient }, Sendungsnummer { $number } ({ $status })
portal-again-simplified =
    Das Original wurde als unformatierter Text übernommen. Bitte prüfen Sie, ob die Nachricht vollständig ist.
portal-again-options =
    Nicht alle Optionen wurden übernommen, etwa eine Antwortadresse oder Erinnerungen nach der neuen Frist.
portal-again-check =
    Das Original verlangte eine Identitätsprüfung oder Bestätigung, die nicht übernommen werden konnte. Bitte prüfen Sie
    die Optionen.
portal-attention-open =
    Zu dieser Zustellung liegt eine Meldung vor: siehe Verlauf. Wenn es eilt, kontaktieren Sie den Empfänger auf anderem
    Weg.
portal-attention-ended =
    Dieses Einschreiben wurde nicht angenommen. Senden Sie es bei Bedarf erneut oder auf anderem Weg.
portal-undelivered = Die Einladung an { $recipient } konnte nicht zugestellt werden.
portal-letter-gone =
    Wir bewahren dieses Schreiben nicht mehr auf. Verfassen Sie bei Bedarf ein neues, oder stellen Sie es auf anderem
    Weg zu.
portal-attention-replaced = Dieses Schreiben wurde nicht angenommen, aber bereits erneut gesendet.
portal-replaced-open =
    Dieses Schreiben wurde ersetzt, aber { $recipient } kann es noch annehmen und lesen. Ziehen Sie es zurück, um das zu
    verhindern.
portal-replaced-accepted =
    { $recipient } hat das ersetzte Schreiben angenommen und kann es lesen. Es lässt sich nicht mehr zurückziehen.
portal-dismiss = Als erledigt markieren
portal-evidence = Nachweise
portal-evidence-later = Der Zustellnachweis steht hier bereit, sobald ein Ergebnis vorliegt.
portal-archived = Der Inhalt dieses Einschreibens wurde gelöscht. Nur die Nachweise werden aufbewahrt.
portal-archived-title = Archiviertes Einschreiben
portal-evidence-certificate = Zustellnachweis (PDF)
portal-evidence-certificate-hint = Belegt das Ergebnis und seinen Zeitpunkt. Nehmen Sie ihn zu Ihren Akten.
portal-evidence-letter-hint =
    Belegt das Ergebnis und den Inhalt. Nehmen Sie ihn zu Ihren Akten. Wer diese Datei hat, kann das Schreiben lesen.
portal-evidence-certificate-without-content = Nachweis ohne das Schreiben (PDF)
portal-evidence-certificate-without-content-hint =
    Belegt nur das Ergebnis und seinen Zeitpunkt. Zur Weitergabe geeignet.
portal-evidence-posting-certificate = Einlieferungsbeleg (PDF)
portal-evidence-posting-certificate-hint =
    Belegt, wann Ihr signiertes Einschreiben spätestens vorlag, ohne den Inhalt zu zeigen. Zur Weitergabe geeignet.
portal-evidence-posting-certificate-with-letter = Einlieferungsbeleg mit dem Schreiben (PDF)
portal-evidence-posting-certificate-with-letter-hint =
    Belegt auch den Inhalt. Nehmen Sie ihn zu Ihren Akten. Wer diese Datei hat, kann das Schreiben lesen.
portal-evidence-translated = Auf { $language } herunterladen
portal-evidence-untranslatable =
    Wir können diesen Nachweis nicht mehr in einer anderen Sprache ausstellen. Bitte laden Sie das Original auf der
    Seite des Schreibens herunter.
portal-evidence-opening = Inhaltsnachweis
portal-kept-unanswered = { $time } (das Datum ändert sich bei einem Ergebnis vor Fristende)
portal-content-until = Inhalt aufbewahrt bis
portal-evidence-until = Nachweise aufbewahrt bis
portal-opening-deleted =
    Unsere Kopie des Schreibens ist gelöscht. Beweisen Sie den Inhalt mit den Dateien, die Sie gespeichert oder per
    E-Mail erhalten haben.
portal-technical = Technische Dateien
portal-evidence-sealed = Verschlüsseltes Einschreiben
portal-keep-sealed =
    Dieses Einschreiben ist zu groß, um im Nachweis enthalten zu sein. Speichern Sie als Beleg des Inhalts auch diese
    Datei:
portal-evidence-proof = Datensatz des Ergebnisses
portal-evidence-posting = Datensatz der Einlieferung
portal-remind = Erinnerung senden
portal-withdraw = Zurückziehen
portal-withdraw-title = Dieses Einschreiben zurückziehen?
portal-withdraw-meaning =
    Sofern der Empfänger es noch nicht angenommen hat, lässt es sich danach nicht mehr öffnen. Das kann nicht rückgängig
    gemacht werden.
portal-withdraw-notify = Empfänger benachrichtigen
portal-reason = Begründung (optional)
portal-reason-hint = Die Mitteilung ist eine gewöhnliche, unverschlüsselte E-Mail.
portal-withdrawing = Der Rückzug wird verarbeitet.
portal-notice-failed =
    Das Einschreiben ist zurückgezogen, aber die Mitteilung hat den Empfänger nicht erreicht. Informieren Sie ihn bei
    Bedarf auf anderem Weg.
portal-done-sent = Ihr Einschreiben ist unterwegs.
portal-done-reminded = Die Erinnerung ist unterwegs.
portal-reminder-limit =
    Die letzte Erinnerung wurde am { $time } gesendet. Möglich sind eine pro Stunde und zehn pro Einschreiben.
portal-too-late = Das war nicht mehr möglich, weil das Einschreiben nicht mehr offen ist.

## The portal: error pages

portal-error-title = Ihre Anfrage konnte nicht ausgeführt werden
portal-not-found = Diese Seite oder Datei existiert nicht, wurde gelöscht oder gehört zu einem anderen Konto.
portal-not-ready = Das Dokument ist noch nicht bereit. Bitte versuchen Sie es in einigen Minuten erneut.
portal-bad-form = Das Formular war unvollständig oder ungültig. Gehen Sie zurück und versuchen Sie es erneut.
portal-form-too-large = Der Text überschreitet die Grenze von 2 MB. Hängen Sie ihn als Datei an.
portal-cross-site = Die Anfrage kam von einer anderen Website und wurde ignoriert.
portal-unavailable = Der Dienst ist vorübergehend nicht verfügbar. Bitte versuchen Sie es in einigen Minuten erneut.
