## Copies of the outcome, and the notice of a withdrawal

inform-copy-subject = { $outcome }: raccomandata a { $recipient }
inform-copy = { $sender } ci ha chiesto di comunicarle l'esito di questa raccomandata. Non è richiesta alcuna azione.
inform-copy-whole = Il certificato è allegato. Lo tratti come riservato: può rivelare il contenuto della raccomandata.
inform-copy-without-content = Il certificato è allegato, senza il contenuto della raccomandata.
inform-withdrawn-subject = Ritirata: raccomandata di { $sender }
inform-withdrawn =
    { $sender } ha ritirato la raccomandata del { $sent }. Non può più essere aperta. Non è richiesta alcuna azione.
inform-withdrawn-reason = Motivo indicato dal mittente
inform-readable-until = La raccomandata è disponibile qui fino al { $time }. La salvi prima di tale data.

## The portal: signing in

portal-sign-in = Accedi
portal-sign-in-intro = Invii raccomandate, ne segua la consegna e scarichi le prove.
portal-sign-in-tab = Accedi (nuova scheda)
portal-sign-out = Esci
portal-address = Indirizzo e-mail di lavoro
portal-continue = Continua
portal-use-code = Inviami un codice
portal-no-account = Questo indirizzo non può accedere. Lo verifichi o contatti l'amministratore.
portal-no-code = La sua organizzazione non consente i codici. Scelga «Continua» per usare l'account di lavoro.
portal-code-title = Controlli la posta in arrivo
portal-code-sent = Inserisca il codice inviato a { $address }. È valido per 15 minuti.
portal-code = Codice (nove cifre)
portal-code-wrong = Questo codice è errato o scaduto.
portal-code-paused = Troppi tentativi. Riprovi dopo le { $time }.
portal-code-subject = Il suo codice di accesso per le raccomandate
portal-code-warning =
    Il codice è valido per 15 minuti. Lo inserisca solo su { $url } e non lo condivida. Se non lo ha richiesto, ignori
    questo messaggio.
portal-login-invalid = L'accesso è stato annullato o è scaduto. Riprovi.
portal-login-refused = Questo account non ha accesso. Usi l'account di lavoro o contatti l'amministratore.
portal-login-unavailable = Al momento non è possibile accedere con l'account di lavoro. Riprovi più tardi.
portal-login-other-account = L'account o l'indirizzo è cambiato dall'ultimo accesso. Contatti la nostra assistenza.
portal-expired-title = Acceda di nuovo
portal-expired =
    La sessione è terminata. I dati inseriti restano in questa pagina: la lasci aperta, acceda e poi continui qui.
portal-attach-again = Dovrà allegare di nuovo i file appena selezionati.
portal-signed-in-title = Accesso eseguito
portal-signed-in = Chiuda questa scheda e continui in quella precedente.

## The portal: writing a mail

portal-new = Nuova raccomandata
portal-new-short = Scrivi
portal-name = Nome del mittente
portal-name-hint = Se lasciato vuoto: { $name }
portal-to-hint =
    Può incollare un elenco da Outlook. Ogni destinatario riceve una raccomandata separata e non vede gli altri.
portal-subject = Oggetto
portal-text = Messaggio
portal-text-hint = Il destinatario vede oggetto, messaggio e allegati solo dopo l'accettazione.
portal-options = Opzioni di consegna
portal-last-day = Ultimo giorno per accettare
portal-last-day-hint = Se vuoto: il { $days }° giorno dopo l'invio.
portal-reminders = Promemoria
portal-reminders-hint = Giorni dopo l'invio, ad esempio: 1, 2
portal-factor = Verifica aggiuntiva dell'identità
portal-factor-hint = Richiesta in aggiunta all'accesso alla casella.
portal-factor-sms = Codice via SMS
portal-none = Nessuna
portal-choose = Selezioni
portal-passphrase-hint = Lasci vuoto per generarne una. La comunichi per telefono o per lettera.
portal-phone = Cellulare del destinatario
portal-confirmer = Conferma di un secondo fornitore
portal-waive = Destinatari con account proprio
portal-waive-card = Consegna sulla nostra pagina web
portal-waive-factor = Consegna al loro account
portal-waive-hint =
    La consegna al loro account usa la loro chiave di cifratura, ma omette la verifica aggiuntiva e la conferma del
    secondo fornitore.
portal-language = Lingua dell'invito e del certificato
portal-reference = Riferimento
portal-reference-hint = Per il suo archivio. Il destinatario non lo vede.
portal-copy = Copia dell'esito a
portal-copy-hint = Non devono accettare e vedono il contenuto solo se il destinatario ha accettato.
portal-files-hint = Scelga i file o li trascini qui. Fino a { $size } in totale.
portal-remove = Rimuovi
portal-cancel = Annulla
portal-review = Verifica e invia
portal-save = Salva bozza
portal-saved = Bozza salvata
portal-drafts = Bozze
portal-no-drafts = Non ci sono bozze
portal-drafts-kept = Solo lei vede le sue bozze. Vengono eliminate 30 giorni dopo l'ultima modifica.
portal-discard = Elimina
portal-discard-title = Eliminare questa bozza?
portal-discard-meaning = Il testo e i file saranno eliminati. L'operazione è irreversibile.
portal-your-letter = La sua lettera, che il destinatario vede dopo l'accettazione
portal-your-invitation = Il destinatario riceve prima questo invito
portal-replaces = Questa lettera sostituisce quella a { $recipient }
portal-replaces-hint =
    L'originale viene segnato come gestito ed escluso dalle lettere da spedire per posta. Lasci vuota la casella se
    scrive a un'altra persona.
portal-replace-question =
    La lettera a { $recipient } che ha copiato può ancora essere accettata e letta. Che cosa desidera farne?
portal-replace-withdraw = Ritirarla: questa lettera la sostituisce
portal-replace-keep = Lasciarla aperta, anche se questa lettera la sostituisce
portal-replace-separate = Lasciarla aperta: questa è una lettera distinta
portal-copied-accepted =
    { $recipient } ha accettato la lettera che ha copiato e può leggerla. Non è più possibile ritirarla.
portal-not-sent-yet = Non è stato ancora inviato nulla. Controlli i dettagli qui sotto e invii di nuovo.
portal-send = Invia la raccomandata
portal-edit = Modifica
portal-sending =
    La raccomandata è in fase di cifratura. I file grandi possono richiedere alcuni minuti. Questa pagina mostrerà il
    risultato.

## The portal: problems with a mail

portal-no-recipient = Indichi almeno un destinatario.
portal-bad-address = «{ $entry }» non è un indirizzo e-mail valido. Con un nome, scriva: Mario Rossi <mario@example.net>
portal-rows-without-address = Completi o elimini le righe senza indirizzo e-mail: { $rows }.
portal-possible-heading = La prima riga potrebbe essere un'intestazione.
portal-quoted = «{ $text }»
portal-too-many-addresses = Indichi al massimo { $limit } indirizzi.
portal-copy-is-recipient = Un destinatario non può ricevere anche una copia dell'esito.
portal-bad-sender = Non ha il permesso di inviare da questo indirizzo.
portal-no-subject = Indichi un oggetto.
portal-no-content = Scriva un messaggio o alleghi un file.
portal-too-long = Usi al massimo { $limit } caratteri.
portal-bad-date = Indichi una data valida.
portal-bad-last-day = Scelga un ultimo giorno entro i prossimi { $limit } giorni.
portal-bad-reminders = Indichi fino a cinque promemoria in giorni, tutti prima della scadenza.
portal-bad-passphrase = La parola d'ordine deve avere da 6 a 200 caratteri, esclusi spazi e trattini.
portal-bad-sms-tag =
    { $tag } nell’oggetto richiede un codice via SMS che non può essere inviato così. Lo corregga o lo rimuova.
portal-bad-phone = Indichi il cellulare del destinatario con il prefisso internazionale, ad esempio +41 79 123 45 67.
portal-sms-one-recipient = Una raccomandata con codice via SMS può avere un solo destinatario.
portal-bad-confirmer =
    Questo fornitore non può confermare una raccomandata a { $recipient }. Ne scelga un altro o nessuno.
portal-has-account =
    { $recipient } ha un account per le raccomandate, dove le verifiche aggiuntive non si applicano. Scelga come
    consegnare.
portal-too-large-for-account =
    I file sono troppo grandi per l'account di { $recipient }. Consegni sulla nostra pagina web o invii file più
    piccoli.
portal-files-too-large = Gli allegati di una raccomandata non possono superare { $size }. Li suddivida in più invii.
portal-files-too-many = Una raccomandata può avere al massimo { $limit } file. Li raccolga in un file ZIP.
portal-file-empty = { $name } è vuoto. Questo file e i successivi non sono stati allegati.
portal-file-twice = Un file di nome { $name } è già allegato. Il nuovo e i successivi non sono stati aggiunti.
portal-file-lost = Un allegato non è più disponibile. Rimuova i file e li alleghi di nuovo.
portal-daily-limit =
    La sua organizzazione ha raggiunto il limite giornaliero per queste raccomandate. Riprovi domani o contatti la
    nostra assistenza.
portal-quota =
    La sua organizzazione non ha spazio sufficiente per questa raccomandata. Invii file più piccoli o contatti la nostra
    assistenza.
portal-upload-failed = Il caricamento non è stato completato. Selezioni di nuovo il file.
portal-upload-omit = Continua senza questi file
portal-upload-folder = Non è possibile aggiungere una cartella. Apra la cartella e selezioni i file che contiene.
portal-offline = Impossibile salvare la bozza. Lasci aperta questa pagina e riprovi.
portal-too-many-drafts = Ha già { $limit } bozze. Ne elimini una in un'altra scheda e riprovi.
portal-already-sent = Questa bozza è già stata inviata e non può essere modificata.
portal-changed = La bozza è cambiata dopo la verifica e non è stata inviata. La verifichi di nuovo.
portal-conflict =
    Questa bozza è stata modificata in un'altra finestra, quindi i dati inseriti qui non sono stati salvati.
portal-conflict-show = Mostra la versione salvata (nuova scheda)
portal-conflict-replace = Sostituiscila con questa versione
portal-draft-deleted =
    Questa bozza è stata eliminata con i suoi file, quindi i dati inseriti qui non sono stati salvati.
portal-draft-restore = Conserva i miei dati come nuova bozza
portal-outdated = La pagina non era aggiornata, quindi non è stato modificato nulla. Verifichi lo stato attuale.
portal-doubt-deadline = Il destinatario ha meno di un giorno per accettare: fino al { $time }.
portal-doubt-name = Il nome del mittente sembra un altro indirizzo e-mail, quindi non comparirà nell'invito.
portal-doubt-words = Verifichi gli indirizzi. Quanto segue non conta come destinatario distinto: { $words }
portal-doubt-copied =
    Questa bozza è stata copiata da un messaggio a { $recipient }, con i suoi allegati. Verifichi che tutti i
    destinatari possano leggerli.
portal-doubt-personal =
    Questa bozza è stata copiata da un messaggio a { $recipient } e ora va a un altro indirizzo. Verifichi ciò che ne
    contiene ancora:
portal-doubt-file = Più allegati hanno il nome { $name }.
portal-doubt-bounced = L'ultima raccomandata a { $recipient } non è stata recapitata. Verifichi l'indirizzo.
portal-doubt-unchecked = { $recipient } può accettare senza la verifica o la conferma aggiuntiva.
portal-doubt-columns =
    Più colonne dell'elenco contengono indirizzi, e ogni indirizzo riceve la raccomandata. Numero di destinatari:
    { $count }.
portal-doubt-domain = Verifichi { $address }. Intendeva { $domain }?
portal-doubt-colleague =
    Sta scrivendo alla sua organizzazione, che può leggere e ritirare questa raccomandata senza accettarla. Se ciò è
    rilevante, la invii da un indirizzo esterno.
portal-doubt-second = Una lettera con questo oggetto è già in viaggio verso { $recipient }, o è stata accettata.
portal-doubt-open-link = Mostra la raccomandata
portal-interrupted = L'invio è stato interrotto. Invii di nuovo la bozza senza modifiche: nessuno la riceverà due volte.
portal-partly-sent = Già inviata a { $recipients }. Questi destinatari non la riceveranno di nuovo.
portal-malware =
    Il nostro antivirus ha trovato { $reason } in questo messaggio, che quindi non è stato inviato. Rimuova il file
    infetto e faccia controllare il computer. Se ritiene che sia un errore, contatti la nostra assistenza.
portal-too-large-to-scan = Un file è troppo grande per il nostro antivirus. Invii file più piccoli, in più messaggi.
portal-refused = Impossibile inviare la raccomandata. Comunichi questo messaggio alla nostra assistenza: { $reason }

## The portal: sent mail

portal-sent-mail = Inviate
portal-export = Esporta CSV
portal-csv-separator = ;
portal-zip = Certificati (ZIP)
portal-zip-remark = Nota
portal-zip-open = Ancora nessun esito
portal-zip-missing = Certificato mancante
portal-zip-folder = riservato-contenuto-delle-lettere
portal-zip-content = Prova del contenuto: { $name }
portal-zip-content-missing = Manca la prova di invio o del contenuto
portal-zip-content-gone = I nostri file non provano più il contenuto. Usi quelli che ha salvato o ricevuto per e-mail.
portal-zip-no-posting = Questa raccomandata non ha una prova di invio
portal-zip-incomplete =
    Documenti mancanti: { $count }. Sono indicati in index.csv. Riprovi più tardi o contatti la nostra assistenza.
portal-whole-firm = Tutta l'organizzazione
portal-sender = Mittente
portal-bad-colleague = Indichi un indirizzo completo della sua organizzazione.
portal-attention = Richiede attenzione
portal-show-all = Mostra tutte
portal-recipient = Destinatario
portal-reference-or-number = Riferimento o n.
portal-since = Dal
portal-until = Al
portal-status = Stato
portal-all = Tutti
portal-search = Cerca
portal-reset = Azzera
portal-newest = Più recenti
portal-older = Meno recenti
portal-no-mails = Ancora nessuna raccomandata
portal-no-mails-hint = Tutto ciò che invia compare qui con stato e prove.
portal-no-match = Nessuna raccomandata corrisponde
portal-no-match-hint = Inserisca parole intere del riferimento, nel loro ordine, o i 16 caratteri del numero dell'invio.
portal-no-match-recipient =
    Inserisca parole intere del nome, l'indirizzo completo o una parte dell'indirizzo prima della @.
portal-no-match-subject = La ricerca non comprende l'oggetto né il messaggio.
portal-status-sealed = Invio in corso
portal-status-sent = In attesa di accettazione
portal-status-problem = Verificare la consegna
portal-status-withdrawing = Ritiro in corso
portal-ends = Scade { $remaining }
portal-decided = Data dell'esito
portal-recipient-name = Nome del destinatario
portal-day-sent = Giorno di invio
portal-day-decided = Giorno dell'esito

## The portal: one mail

portal-details = Dettagli
portal-deadline = Scadenza
portal-sent-by = Inviata da
portal-timeline = Cronologia
portal-submitted = Presa in carico e cifrata
portal-reminded-by = Promemoria richiesto da { $user }
portal-resent-by = Nuovo invito richiesto da { $user }
portal-withdrawn-by = Ritiro richiesto da { $user }
portal-dismissed-by = Segnata come gestita da { $user }
portal-erased-user = un utente eliminato
portal-letter = Leggi la lettera
portal-letter-download = Scarica (.eml)
portal-letter-simplified =
    Questa pagina mostra solo testo semplice. Scarichi la lettera per vedere l'originale completo.
portal-back = Indietro
portal-again = Invia di nuovo
portal-sent-again = Inviata di nuovo a { $recipient }, numero dell'invio { $number } ({ $status })
portal-replacement-of = Sostituisce la lettera a { $recipient }, numero dell'invio { $number } ({ $status })
portal-again-simplified = L'originale è stato copiato come testo semplice. Verifichi che il messaggio sia completo.
portal-again-options =
    Alcune opzioni non sono state copiate, come un indirizzo di risposta o i promemoria successivi alla nuova scadenza.
portal-again-check =
    L'originale richiedeva una verifica dell'identità o una conferma che non è stato possibile copiare. Verifichi le
    opzioni.
portal-attention-open =
    C'è una segnalazione su questa consegna: veda la cronologia. Se è urgente, contatti il destinatario in altro modo.
portal-attention-ended = Questa raccomandata non è stata accettata. Se necessario, la invii di nuovo o in altro modo.
portal-undelivered = Impossibile recapitare l'invito a { $recipient }.
portal-letter-gone =
    Non conserviamo più questa lettera. Se serve ancora, ne scriva una nuova o la recapiti in altro modo.
portal-attention-replaced = Questa lettera non è stata accettata, ma è già stata inviata di nuovo.
portal-replaced-open =
    Questa lettera è stata sostituita, ma { $recipient } può ancora accettarla e leggerla. Per evitarlo, la ritiri.
portal-replaced-accepted =
    { $recipient } ha accettato la lettera sostituita e può leggerla. Non è più possibile ritirarla.
portal-dismiss = Segna come gestita
portal-evidence = Prove
portal-evidence-later = Il certificato di consegna sarà disponibile qui non appena ci sarà un esito.
portal-archived = Il contenuto di questa raccomandata è stato eliminato. Si conservano solo le prove.
portal-archived-title = Raccomandata archiviata
portal-evidence-certificate = Certificato di consegna (PDF)
portal-evidence-certificate-hint = Prova l'esito e la sua data. Lo conservi nel suo archivio.
portal-evidence-letter-hint =
    Prova l'esito e il contenuto. Lo conservi nel suo archivio. Chi ha questo file può leggere la lettera.
portal-evidence-certificate-without-content = Certificato senza la lettera (PDF)
portal-evidence-certificate-without-content-hint = Prova solo l'esito e la sua data. Lo usi per inoltrarlo.
portal-evidence-posting-certificate = Prova di invio (PDF)
portal-evidence-posting-certificate-hint =
    Prova entro quando esisteva la sua raccomandata firmata, senza mostrarne il contenuto. Può inoltrarla.
portal-evidence-posting-certificate-with-letter = Prova di invio con la lettera (PDF)
portal-evidence-posting-certificate-with-letter-hint =
    Prova anche il contenuto. La conservi nel suo archivio. Chi ha questo file può leggere la lettera.
portal-evidence-translated = Scarica nella sua lingua ({ $language })
portal-evidence-untranslatable =
    Non possiamo più emettere questo certificato in un'altra lingua. Scarichi l'originale dalla pagina della lettera.
portal-evidence-opening = Prova del contenuto
portal-kept-unanswered = { $time } (la data cambia in caso di esito prima della scadenza)
portal-content-until = Contenuto conservato fino al
portal-evidence-until = Prove conservate fino al
portal-opening-deleted =
    La nostra copia della lettera è stata eliminata. Per provarne il contenuto, usi i file salvati o ricevuti per
    e-mail.
portal-technical = File tecnici
portal-evidence-sealed = Raccomandata cifrata
portal-keep-sealed =
    Questa raccomandata è troppo grande per essere inclusa nel certificato. Per provarne il contenuto, salvi anche
    questo file:
portal-evidence-proof = Registrazione dell'esito
portal-evidence-posting = Registrazione dell'invio
portal-remind = Invia un promemoria
portal-withdraw = Ritira
portal-withdraw-title = Ritirare questa raccomandata?
portal-withdraw-meaning =
    Se il destinatario non l'ha già accettata, non potrà più essere aperta. L'operazione è irreversibile.
portal-withdraw-notify = Avvisa il destinatario
portal-reason = Motivo (facoltativo)
portal-reason-hint = L'avviso è una normale e-mail non cifrata.
portal-withdrawing = Il ritiro è in corso di registrazione.
portal-notice-failed =
    La raccomandata è ritirata, ma l'avviso non ha raggiunto il destinatario. Se necessario, lo informi in altro modo.
portal-done-sent = La sua raccomandata è in viaggio.
portal-done-reminded = Il promemoria è in viaggio.
portal-reminder-limit =
    L'ultimo promemoria è stato inviato il { $time }. Il limite è di uno all'ora e dieci per raccomandata.
portal-too-late = Non è stato più possibile, perché la raccomandata non è più in attesa.

## The portal: error pages

portal-error-title = Impossibile completare la richiesta
portal-not-found = Questa pagina o questo file non esiste, è stato eliminato o appartiene a un altro account.
portal-not-ready = Il documento non è ancora pronto. Riprovi tra qualche minuto.
portal-bad-form = Il modulo era incompleto o non valido. Torni indietro e riprovi.
portal-form-too-large = Il testo supera il limite di 2 MB. Lo alleghi come file.
portal-cross-site = La richiesta proveniva da un altro sito ed è stata ignorata.
portal-unavailable = Il servizio non è al momento disponibile. Riprovi tra qualche minuto.
