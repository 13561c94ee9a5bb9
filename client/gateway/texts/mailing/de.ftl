## Mailings: the draft

mailing-list = Serienbriefe
mailing-new = Neuer Serienbrief
mailing-draft = Serienbrief
mailing-none = Noch keine Serienbriefe
mailing-none-hint =
    Fügen Sie eine Tabelle mit Empfängern ein und für jeden eine Datei hinzu. Jede Zeile wird als eigenes Einschreiben
    gesendet.
mailing-text-hint =
    Alle erhalten denselben Betreff und dieselbe Nachricht und sehen sie erst nach der Annahme. Aus der Tabelle wird
    nichts eingesetzt.
mailing-recipients = Empfänger und ihre Dateien
mailing-table = Tabelle der Empfänger
mailing-table-hint =
    Aus Ihrer Tabellenkalkulation einfügen, eine Zeile pro Schreiben: E-Mail-Adresse, Name, Aktenzeichen und Dateiname,
    in beliebiger Reihenfolge. Die Spalten prüfen Sie im nächsten Schritt.
mailing-table-upload = Oder die Tabelle aus einer Datei laden: .xlsx, .ods, CSV oder TSV
mailing-table-load = Laden
mailing-table-loaded =
    Eine CSV- oder TSV-Datei enthält auch die Zeilen, die in Ihrer Tabellenkalkulation weggefiltert oder ausgeblendet
    waren. Prüfen Sie, ob jede Zeile ein Schreiben erhalten soll, oder laden Sie die Arbeitsmappe selbst.
mailing-table-guessed =
    Falls Umlaute oder Akzente falsch erscheinen, laden Sie die Arbeitsmappe selbst oder speichern Sie die Datei als
    „CSV UTF-8“.
mailing-table-unreadable =
    Diese Datei lässt sich nicht als Tabelle lesen. Öffnen Sie sie und speichern Sie sie ohne Kennwort als .xlsx
    oder .ods, oder kopieren Sie ihre Zellen und fügen Sie diese ein.
mailing-table-no-text =
    Diese Datei ist kein Text oder UTF-16 ohne Byte-Order-Mark. Speichern Sie sie als „CSV UTF-8“ und laden Sie sie
    erneut.
mailing-table-too-large =
    Diese Datei enthält mehr als { $size } Text. Öffnen Sie sie und fügen Sie nur die benötigten Zellen ein.
mailing-table-empty = Diese Datei ist leer. Speichern Sie das Blatt mit den Empfängern und laden Sie dieses.
mailing-table-several =
    Die Tabelle wird aus einer einzigen Datei geladen. Legen Sie die Schreiben unter „Persönliche Dateien“ ab.
mailing-hidden-rows = Weggelassene Zeilen, die in Ihrer Arbeitsmappe ausgeblendet oder weggefiltert sind: { $value }.
mailing-hidden-columns = Weggelassene ausgeblendete Spalten: { $value }.
mailing-workbook-too-large =
    Diese Arbeitsmappe ist zu groß. Erlaubt sind { $size }, entpackt { $unpacked }, 100 Blätter und zwei Millionen
    Zellen. Öffnen Sie sie und fügen Sie nur die benötigten Zellen ein.
mailing-workbook-sheets =
    Mehrere Blätter enthalten E-Mail-Adressen: { $sheets }. Blenden Sie alle bis auf eines aus und speichern Sie die
    Mappe, oder fügen Sie nur die benötigten Zellen ein.
mailing-files = Persönliche Dateien
mailing-files-hint = Auswählen oder hier ablegen. Jede geht nur an die Zeile, die sie nennt.
mailing-file-count =
    { $count ->
        [one] { $count } Datei
       *[other] { $count } Dateien
    }
mailing-remove-all = Alle entfernen
mailing-common-files = Anhänge für alle
mailing-limits = Ein Serienbrief kann bis zu { $limit } Schreiben mit insgesamt { $size } umfassen.
mailing-factor-hint =
    Bei „Kennwort“ erhält jedes Schreiben ein eigenes, das Sie nach dem Senden herunterladen. Codes per SMS brauchen
    eine Spalte mit Mobilnummern.
mailing-reference-hint = Für Zeilen ohne eigenes Aktenzeichen. Die Empfänger sehen es nicht.
mailing-file-too-large =
    { $name } überschreitet die Grenze von { $size } pro Schreiben. Diese und die folgenden Dateien wurden nicht
    hinzugefügt.
mailing-files-too-many =
    Ein Serienbrief kann höchstens { $limit } Dateien mit insgesamt { $size } haben. Teilen Sie ihn auf.
mailing-no-rows = Fügen Sie eine Tabelle mit mindestens einem Empfänger ein.
mailing-too-many-rows =
    Die Tabelle darf höchstens { $limit } Zeilen und { $columns } Spalten haben. Teilen Sie sie auf mehrere Serienbriefe
    auf, oder fügen Sie weniger Spalten ein.

## Mailings: the review

mailing-columns = Spalten Ihrer Tabelle
mailing-column-address = E-Mail-Adresse
mailing-column-name = Name
mailing-column-surname = Nachname, falls getrennt
mailing-column-file = Dateiname
mailing-column-second-file = Zweite Datei
mailing-column-phone = Mobilnummer
mailing-column-row = Zeile
mailing-no-column = Keine Spalte
mailing-apply = Diese Spalten verwenden
mailing-skipped = Als Titel oder Überschriften gewertet und nicht gesendet:
mailing-row = Zeile { $number }
mailing-letter-count = { $count } Schreiben
mailing-send = { $count } Schreiben senden
mailing-preview = Vorschau
mailing-preview-title = Vorschau für Zeile { $number }
mailing-previous = Zurück
mailing-next = Weiter
mailing-back = Zur Prüfung
mailing-problems =
    { $count ->
        [one] { $count } Problem ist vor dem Senden zu beheben
       *[other] { $count } Probleme sind vor dem Senden zu beheben
    }
mailing-unused = Keine Zeile nennt diese Dateien, daher erhält sie niemand
mailing-unusable = Diese Dateien sind leer oder haben denselben Namen (älteste zuerst)
mailing-choose-address =
    Mehrere Spalten kommen für die E-Mail-Adressen in Frage: { $columns }. Wählen Sie die, deren Adressen die Schreiben
    erhalten sollen.
mailing-choose-phone =
    Mehrere Spalten kommen für die Mobilnummern in Frage: { $columns }. Wählen Sie die, deren Nummern die Codes erhalten
    sollen.
mailing-no-file-column = Wählen Sie die Spalte mit den Dateinamen, oder entfernen Sie die persönlichen Dateien.
mailing-too-large =
    Die Schreiben überschreiten zusammen { $size }. Anhänge für alle zählen bei jedem Schreiben. Teilen Sie den
    Serienbrief auf.
mailing-stray-quote = Ein Anführungszeichen verbindet diese Zeile mit den folgenden. Entfernen Sie es.
mailing-unread-cell =
    In Spalte { $column } enthält die Arbeitsmappe eine Zelle, die sich nicht wie angezeigt lesen lässt, etwa ein Datum,
    einen Betrag oder einen Fehler. Ersetzen Sie „#?“ in der Tabelle durch den richtigen Text, oder fügen Sie
    stattdessen die Zellen ein.
mailing-no-address =
    Die E-Mail-Adresse fehlt. Ergänzen Sie sie, oder löschen Sie die Zeile und senden Sie dieses Schreiben selbst per
    Post: Es steht dann in keiner Liste.
mailing-bad-address = „{ $entry }“ ist keine gültige E-Mail-Adresse. Jede Zeile braucht genau eine.
mailing-lost-plus =
    Tabellenprogramme entfernen ein führendes + oder 00: Formatieren Sie die Spalte als Text, und geben Sie die Nummern
    neu ein.
mailing-long-reference = Kürzen Sie das Aktenzeichen auf { $limit } Zeichen.
mailing-no-file = Der Dateiname fehlt.
mailing-missing-file =
    Keine Datei heißt „{ $name }“. Fügen Sie sie hinzu, oder geben Sie den ganzen Namen mit Endung an.
mailing-ambiguous-file = Mehrere Dateien heißen „{ $name }“. Behalten Sie unten nur die richtige.
mailing-shared-file =
    Auch Zeile { $number } nennt „{ $name }“. Sollen beide die Datei erhalten, fügen Sie eine Kopie mit anderem Namen
    hinzu.
mailing-common-file =
    „{ $name }“ liegt bei den Anhängen für alle. Entfernen Sie die Datei dort, und fügen Sie sie den persönlichen
    Dateien hinzu.
mailing-empty-file = „{ $name }“ ist leer. Entfernen Sie die Datei unten, und fügen Sie sie neu hinzu.
mailing-same-row =
    Das ist dasselbe Schreiben wie in Zeile { $number }. Löschen Sie eines, oder vergeben Sie verschiedene Aktenzeichen.
mailing-doubt-column =
    Auch Spalte { $column } enthält E-Mail-Adressen. Diese erhalten kein Schreiben. Prüfen Sie, ob die richtige Spalte
    gewählt ist.
mailing-doubt-files =
    Spalte { $column } enthält Dateinamen, ist aber nicht gewählt. Diese Dateien erhält niemand. Eine Zeile kann zwei
    Dateien haben.
mailing-doubt-common =
    Jeder Empfänger erhält alle { $count } Anhänge. Sind sie für je einen Empfänger bestimmt, gehören sie zu den
    persönlichen Dateien.
mailing-doubt-spreadsheet =
    Jeder Empfänger erhält die Tabelle „{ $name }“ mit allen Zeilen. Wenn es Ihre Empfängerliste ist, entfernen Sie sie
    aus den Anhängen für alle.
mailing-doubt-placeholders =
    Aus der Tabelle wird nichts eingesetzt, jeder Empfänger liest also wörtlich: { $fields }. Ändern Sie den Betreff
    oder die Nachricht. Persönliche Angaben gehören in die persönlichen Dateien.
mailing-doubt-limit =
    Das Tageslimit Ihrer Organisation von { $limit } reicht heute nicht für alle Schreiben. Die übrigen warten auf der
    Seite des Serienbriefs, bis Sie sie senden.
mailing-doubt-insider =
    { $recipient } kann die anderen Schreiben im Portal öffnen und so die Nachricht und die Anhänge für alle ohne
    Annahme lesen.
mailing-doubt-phone =
    Diese Zeilen haben verschiedene Adressen, aber dieselbe Mobilnummer, die alle ihre Codes erhält: { $rows }.
mailing-doubt-address =
    Diese Zeilen haben verschiedene Namen, aber dieselbe Adresse, die alle ihre Schreiben erhält: { $rows }.
mailing-doubt-swapped =
    In diesen Zeilen enthält der Dateiname den Namen oder das Aktenzeichen einer anderen Zeile statt der eigenen
    Angaben: { $rows }. Prüfen Sie, ob jemand die Datei einer anderen Person erhält.
mailing-doubt-equal =
    Alle persönlichen Dateien haben denselben Inhalt. Prüfen Sie, ob jeder Empfänger die richtige erhält.
mailing-doubt-second =
    Für diese Zeilen ist ein Schreiben mit demselben Betreff bereits unterwegs oder angenommen: { $rows }.
mailing-doubt-doubled =
    Diese Zeilen senden mehrere Schreiben an eine Adresse, und kein Aktenzeichen unterscheidet sie: { $rows }.
mailing-doubt-colleague = Eine andere Person hat am { $time } bereits einen Serienbrief mit diesem Betreff gestartet.
mailing-doubt-twin = Sie haben am { $time } bereits einen Serienbrief mit diesem Betreff gestartet.
mailing-confirm = Ich habe das geprüft, und es ist so gewollt

## Mailings: after the start

mailing-open = Serienbrief anzeigen
mailing-status-waiting = Wartet auf Versand
mailing-progress = Gesendet: { $count } von { $total }
mailing-progress-hint = Sie können diese Seite schließen. Der Versand läuft weiter.
mailing-still-leaving =
    Schreiben, die gerade an den Mailserver übergeben werden und sich nicht mehr anhalten lassen: { $count }.
mailing-refresh = Liste aktualisieren
mailing-stop = Versand anhalten
mailing-unsent =
    { $count ->
        [one] { $count } Schreiben wurde nicht gesendet.
       *[other] { $count } Schreiben wurden nicht gesendet.
    }
mailing-failed =
    { $count ->
        [one] { $count } Schreiben wurde nicht angenommen. Senden Sie es bei Bedarf per Post.
       *[other] { $count } Schreiben wurden nicht angenommen. Senden Sie sie bei Bedarf per Post.
    }
mailing-resume-until = Sie können den Versand bis { $time } fortsetzen.
mailing-resume-title = Diese Schreiben ein zweites Mal senden?
mailing-send-others = Nur die übrigen senden ({ $count })
mailing-stopped-by = { $user } hat den Versand am { $time } angehalten.
mailing-withdrawn-by = { $user } hat diesen Serienbrief am { $time } zurückgezogen.
mailing-withdrawn-because = Grund: { $reason }
mailing-former-user = Ein früherer Benutzer
mailing-held =
    Der Versand wurde angehalten, als dieses Schreiben schon signiert war. Setzen Sie ihn nicht fort, wird es am
    { $time } zurückgezogen.
mailing-held-some =
    Bereits signierte Schreiben werden zurückgezogen, wenn Sie nicht rechtzeitig fortfahren: Ihre Zeilen nennen das
    Datum.
mailing-infected = Von unserem Virenscanner abgelehnte Schreiben: { $count }.
mailing-unsent-stopped = Der Versand wurde angehalten.
mailing-unsent-withdrawn = Der Serienbrief wurde zurückgezogen.
mailing-unsent-expired =
    Der Versand wurde angehalten, und die Annahmefrist ist abgelaufen. Eine Einladung ist bei uns nicht verzeichnet.
mailing-unsent-provider = Ihr Anbieter hat den Versand angehalten.
mailing-unsent-restored =
    Unsere Daten wurden aus einer Sicherung wiederhergestellt. Eine Einladung kann daher versandt sein, ohne hier zu
    erscheinen. Bitte fragen Sie unseren Support, bevor Sie fortfahren.
mailing-unsent-sender = Von dieser Adresse durfte nicht mehr gesendet werden.
mailing-unsent-file = Eine Datei ist nicht mehr verfügbar. Senden Sie dieses Schreiben als neues Einschreiben.
mailing-unsent-quota = Der Speicher Ihrer Organisation ist voll. Bitte wenden Sie sich an unseren Support.
mailing-unsent-limit =
    Ihre Organisation hat ihr Tageslimit erreicht. Fahren Sie morgen fort, oder wenden Sie sich an unseren Support.
mailing-unsent-deadline =
    Der letzte Tag für die Annahme ist vorbei oder zu nah. Senden Sie dieses Schreiben in einem neuen Serienbrief.
mailing-unsent-unavailable =
    Mehrere Versuche sind an einer technischen Störung gescheitert. Bitte versuchen Sie es später erneut.
mailing-unsent-malware =
    Unser Virenscanner hat in diesem Schreiben { $reason } gefunden. Lassen Sie Ihren Computer prüfen, und senden Sie es
    ohne die befallene Datei neu.
mailing-unsent-unscanned =
    Eine Datei ist zu groß für unseren Virenscanner. Senden Sie kleinere Dateien in mehreren Schreiben.
mailing-unsent-refused = Bitte nennen Sie unserem Support diese Meldung: { $reason }
mailing-copy = Neuer Serienbrief mit diesem Text
mailing-copy-gone =
    Den Text dieses Serienbriefs bewahren wir nicht mehr auf. Beginnen Sie einen neuen Serienbrief, und geben Sie ihn
    erneut ein.
mailing-remind = Alle offenen erinnern
mailing-reminded =
    { $count ->
        [one] { $count } Erinnerung ist unterwegs.
       *[other] { $count } Erinnerungen sind unterwegs.
    }
mailing-not-reminded =
    Schreiben ohne neue Erinnerung: { $count }. Bis zum Fristende sind eine pro Stunde und zehn pro Schreiben möglich.
mailing-withdraw = Alle offenen zurückziehen
mailing-withdraw-title = Alle offenen Schreiben zurückziehen?
mailing-withdraw-meaning =
    Es werden keine weiteren Schreiben gesendet, und die noch nicht angenommenen lassen sich nicht mehr öffnen. Das
    Zurückziehen ist endgültig.
mailing-withdraw-notify = Empfänger benachrichtigen
mailing-withdraw-unsigned =
    Einige Schreiben wurden nicht signiert. Ihre Dateien werden gelöscht; drucken Sie diese aus Ihren eigenen
    Unterlagen.
mailing-downloads = Downloads
mailing-passphrases = Kennwörter (CSV)
mailing-passphrases-hint =
    Jeder Empfänger braucht zur Annahme sein eigenes Kennwort. Laden Sie die Liste herunter, und teilen Sie die
    Kennwörter per Telefon oder Brief mit.
mailing-paper = Schreiben für den Postversand (ZIP)
mailing-paper-hint =
    Zum Drucken: die abgelehnten, unzustellbaren, zurückgezogenen und nicht rechtzeitig angenommenen, außer den
    erledigten, mit Liste.
mailing-handled = Erledigt
mailing-first-sent = Zuerst gesendet an { $recipient } ({ $status })
mailing-partly-handled =
    Die heruntergeladenen Schreiben sind als erledigt markiert. Seither sind weitere gescheitert: Laden Sie die Datei
    erneut herunter.
mailing-not-downloaded =
    Es wurde nichts als erledigt markiert. Laden Sie zuerst die Schreiben für den Postversand herunter.
mailing-mark-missing = Fehlt ein Schreiben in der Datei, markieren Sie es auf seiner eigenen Seite.
mailing-paper-included = Enthalten. Die Dateinamen beginnen mit der Zeilennummer.
mailing-paper-listed = Nicht enthalten.
mailing-paper-missing = Fehlt: Unsere Kopie ist gelöscht oder nicht lesbar. Bitte drucken Sie Ihre eigene.
mailing-paper-incomplete = Fehlende Schreiben: { $count }. Sie sind in index.csv markiert.
mailing-zip = Nachweise (ZIP)
mailing-zip-hint = Die Nachweise für Ihre Akten. Speichern Sie sie, sobald jedes Schreiben ein Ergebnis hat.
mailing-csv = Liste (CSV)
mailing-csv-hint = Alle Zeilen mit ihrem Status, für Ihre Tabellenkalkulation.

## Mailings: summaries

mailing-outcome-sent = Serienbrief gesendet
mailing-outcome-incomplete = Serienbrief unvollständig
mailing-outcome-withdrawn = Serienbrief zurückgezogen
mailing-outcome-obstacles = Serienbrief mit Handlungsbedarf
mailing-outcome-ended = Serienbrief abgeschlossen
mailing-summary-sent =
    Alle Schreiben Ihres Serienbriefs sind gesendet. Wir melden uns wieder bei Problemen und sobald jedes Schreiben ein
    Ergebnis hat.
mailing-summary-incomplete =
    Der Versand ist beendet, und Ihr Serienbrief enthält nicht gesendete Schreiben. Die Gründe stehen im Portal.
mailing-summary-withdrawn = Ihr Serienbrief wurde zurückgezogen. Dies ist der Stand:
mailing-summary-obstacles = Zu Ihrem Serienbrief gibt es neue Meldungen. Das ist der aktuelle Stand:
mailing-summary-ended = Kein Schreiben Ihres Serienbriefs ist mehr offen. Das ist das Ergebnis:
mailing-summary-news = Neue Probleme:
mailing-summary-more = Weitere Schreiben mit neuen Problemen: { $count }.
mailing-summary-paper =
    Abgelehnte, unzustellbare, zurückgezogene und nicht rechtzeitig angenommene Schreiben liegen im Portal zum Druck für
    den Postversand bereit.
mailing-file-until =
    Die Nachweise eines Serienbriefs kommen nicht per E-Mail. Bitte speichern Sie bis { $time } im Portal „Nachweise
    (ZIP)“. Danach belegen nur noch Ihre gespeicherten Dateien, was Sie geschrieben haben.
mailing-summary-link = Das Portal zeigt jedes Schreiben mit Status und Nachweisen:
