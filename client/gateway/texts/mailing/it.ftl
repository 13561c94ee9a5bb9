## Mailings: the draft

mailing-list = Invii in serie
mailing-new = Nuovo invio in serie
mailing-draft = Invio in serie
mailing-none = Ancora nessun invio in serie
mailing-none-hint =
    Incolli una tabella di destinatari e aggiunga un file per ciascuno. Ogni riga parte come raccomandata a sé.
mailing-text-hint =
    Tutti ricevono lo stesso oggetto e lo stesso messaggio, visibili solo dopo l'accettazione. Non viene inserito alcun
    dato della tabella.
mailing-recipients = Destinatari e loro file
mailing-table = Tabella dei destinatari
mailing-table-hint =
    Incolli dal foglio di calcolo, una riga per lettera: indirizzo e-mail, nome, riferimento e nome del file, in
    qualsiasi ordine. Verificherà le colonne al passo successivo.
mailing-table-upload = Oppure carichi la tabella da un file: .xlsx, .ods, CSV o TSV
mailing-table-load = Carica
mailing-table-loaded =
    Un file CSV o TSV contiene anche le righe filtrate o nascoste nel foglio di calcolo. Verifichi che ogni riga debba
    ricevere una lettera, o carichi la cartella di lavoro stessa.
mailing-table-guessed =
    Se le lettere accentate appaiono errate, carichi la cartella di lavoro o salvi il file come «CSV UTF-8».
mailing-table-unreadable =
    Questo file non può essere letto come tabella. Lo apra e lo salvi senza password come .xlsx o .ods, oppure copi e
    incolli le celle.
mailing-table-no-text =
    Questo file non è testo, oppure è UTF-16 senza indicatore dell'ordine dei byte. Lo salvi come «CSV UTF-8» e lo
    carichi di nuovo.
mailing-table-too-large =
    Questo file contiene più di { $size } di testo. Lo apra, poi copi e incolli solo le celle necessarie.
mailing-table-empty = Questo file è vuoto. Salvi il foglio con i destinatari e lo carichi.
mailing-table-several = La tabella si carica da un solo file. Trascini le lettere su «File personali».
mailing-hidden-rows = Righe omesse perché nascoste o filtrate nella cartella di lavoro: { $value }.
mailing-hidden-columns = Colonne nascoste che sono state omesse: { $value }.
mailing-workbook-too-large =
    Questa cartella di lavoro è troppo grande. I limiti sono { $size }, { $unpacked } decompressa, 100 fogli e due
    milioni di celle. La apra, poi copi e incolli solo le celle necessarie.
mailing-workbook-sheets =
    Più fogli contengono indirizzi e-mail: { $sheets }. Li nasconda tutti tranne uno e salvi la cartella, oppure copi e
    incolli le celle necessarie.
mailing-files = File personali
mailing-files-hint = Li scelga o li trascini qui. Ognuno va solo alla riga che lo indica.
mailing-file-count = { $count } file
mailing-remove-all = Rimuovi tutti
mailing-common-files = Allegati per tutti
mailing-limits = Un invio in serie può avere fino a { $limit } lettere, per { $size } in totale.
mailing-factor-hint =
    Con la parola d'ordine, ogni lettera riceve la propria, da scaricare dopo l'invio. I codici via SMS richiedono una
    colonna di numeri di cellulare.
mailing-reference-hint = Per le righe senza un proprio riferimento. I destinatari non lo vedono.
mailing-file-too-large =
    { $name } supera il limite di { $size } per lettera. Questo file e i successivi non sono stati aggiunti.
mailing-files-too-many =
    Un invio in serie può avere al massimo { $limit } file, per { $size } in totale. Lo suddivida in più invii.
mailing-no-rows = Incolli una tabella con almeno un destinatario.
mailing-too-many-rows =
    La tabella può avere al massimo { $limit } righe e { $columns } colonne. La suddivida in più invii o incolli meno
    colonne.

## Mailings: the review

mailing-columns = Colonne della tabella
mailing-column-address = Indirizzo e-mail
mailing-column-name = Nome
mailing-column-surname = Cognome, se separato
mailing-column-file = Nome del file
mailing-column-second-file = Secondo file
mailing-column-phone = Cellulare
mailing-column-row = Riga
mailing-no-column = Nessuna colonna
mailing-apply = Usa queste colonne
mailing-skipped = Righe considerate titolo o intestazioni, e non inviate:
mailing-row = Riga { $number }
mailing-letter-count =
    { $count ->
        [one] { $count } lettera
       *[other] { $count } lettere
    }
mailing-send =
    { $count ->
        [one] Invia { $count } lettera
       *[other] Invia { $count } lettere
    }
mailing-preview = Anteprima
mailing-preview-title = Anteprima della riga { $number }
mailing-previous = Precedente
mailing-next = Successivo
mailing-back = Torna alla verifica
mailing-problems =
    { $count ->
        [one] { $count } problema da correggere prima dell'invio
       *[other] { $count } problemi da correggere prima dell'invio
    }
mailing-unused = Nessuna riga indica questi file, quindi nessuno li riceverà
mailing-unusable = Questi file sono vuoti o hanno lo stesso nome (dal meno recente)
mailing-choose-address =
    Più colonne potrebbero contenere gli indirizzi e-mail: { $columns }. Selezioni quella i cui indirizzi devono
    ricevere le lettere.
mailing-choose-phone =
    Più colonne potrebbero contenere i numeri di cellulare: { $columns }. Selezioni quella i cui numeri devono ricevere
    i codici.
mailing-no-file-column = Selezioni la colonna con i nomi dei file, oppure rimuova i file personali.
mailing-too-large =
    Insieme le lettere superano { $size }. Gli allegati per tutti contano per ogni lettera. Suddivida l'invio.
mailing-stray-quote = Delle virgolette uniscono questa riga alle successive. Le rimuova.
mailing-unread-cell =
    Nella colonna { $column } la cartella ha una cella che non si può leggere così come appare, ad esempio una data, un
    importo o un errore. Sostituisca «#?» nella tabella con il testo giusto, oppure incolli le celle.
mailing-no-address =
    Manca l'indirizzo e-mail. Lo aggiunga, oppure elimini la riga e spedisca Lei questa lettera per posta: non comparirà
    in nessun elenco.
mailing-bad-address = «{ $entry }» non è un indirizzo e-mail valido. Ne serve esattamente uno per riga.
mailing-lost-plus =
    I fogli di calcolo eliminano il + o lo 00 iniziale: formatti la colonna come testo e reinserisca i numeri.
mailing-long-reference = Accorci il riferimento a { $limit } caratteri.
mailing-no-file = Manca il nome del file.
mailing-missing-file = Nessun file si chiama «{ $name }». Lo aggiunga, o indichi il nome completo di estensione.
mailing-ambiguous-file = Più file si chiamano «{ $name }». Tenga solo quello giusto qui sotto.
mailing-shared-file =
    Anche la riga { $number } indica «{ $name }». Se è destinato a entrambe, aggiunga una copia con un altro nome.
mailing-common-file = «{ $name }» è tra gli allegati per tutti. Lo rimuova da lì e lo aggiunga ai file personali.
mailing-empty-file = «{ $name }» è vuoto. Lo rimuova qui sotto e lo aggiunga di nuovo.
mailing-same-row = È la stessa lettera della riga { $number }. Ne elimini una, o dia a ciascuna un proprio riferimento.
mailing-doubt-column =
    Anche la colonna { $column } contiene indirizzi e-mail, che non ricevono nulla. Verifichi che sia selezionata la
    colonna giusta.
mailing-doubt-files =
    La colonna { $column } contiene nomi di file ma non è selezionata, quindi nessuno li riceve. Una riga può avere due
    file.
mailing-doubt-common =
    Ogni destinatario riceve tutti gli allegati ({ $count }). Se ognuno è per un solo destinatario, li sposti tra i file
    personali.
mailing-doubt-spreadsheet =
    Ogni destinatario riceve il foglio di calcolo «{ $name }», con tutte le righe. Se è l'elenco dei destinatari, lo
    rimuova dagli allegati per tutti.
mailing-doubt-placeholders =
    Non viene inserito alcun dato della tabella, quindi ogni destinatario leggerà esattamente: { $fields }. Riformuli
    l'oggetto o il messaggio e metta i dati individuali nei file personali.
mailing-doubt-limit =
    Il limite giornaliero della sua organizzazione ({ $limit }) oggi non basta per tutte le lettere. Le altre restano
    nella pagina dell'invio finché non le invia.
mailing-doubt-insider =
    { $recipient } può aprire le altre lettere nel portale, e quindi leggere il messaggio e gli allegati per tutti senza
    accettare.
mailing-doubt-phone =
    Queste righe hanno indirizzi diversi ma lo stesso numero di cellulare, che riceve tutti i loro codici: { $rows }.
mailing-doubt-address =
    Queste righe hanno nomi diversi ma lo stesso indirizzo, che riceve tutte le loro lettere: { $rows }.
mailing-doubt-swapped =
    In queste righe il nome del file contiene il nome o il riferimento di un'altra riga e non i propri: { $rows }.
    Verifichi che nessuno riceva il file di un'altra persona.
mailing-doubt-equal =
    Tutti i file personali hanno lo stesso contenuto. Verifichi che ogni destinatario riceva quello giusto.
mailing-doubt-second = Per queste righe una lettera con lo stesso oggetto è già in viaggio o accettata: { $rows }.
mailing-doubt-doubled =
    Queste righe inviano più lettere allo stesso indirizzo, e nessun riferimento le distingue: { $rows }.
mailing-doubt-colleague = Un collega ha già avviato un invio in serie con questo oggetto in data { $time }.
mailing-doubt-twin = Ha già avviato un invio in serie con questo oggetto in data { $time }.
mailing-confirm = Ho verificato, ed è intenzionale

## Mailings: after the start

mailing-open = Mostra l'invio in serie
mailing-status-waiting = In attesa di invio
mailing-progress = Inviate: { $count } di { $total }
mailing-progress-hint = Può chiudere questa pagina. L'invio prosegue.
mailing-still-leaving = Lettere in corso di consegna al server di posta, che non si possono più fermare: { $count }.
mailing-refresh = Aggiorna l'elenco
mailing-stop = Interrompi l'invio
mailing-unsent =
    { $count ->
        [one] { $count } lettera non è stata inviata.
       *[other] { $count } lettere non sono state inviate.
    }
mailing-failed =
    { $count ->
        [one] { $count } lettera non è stata accettata. Se occorre, la spedisca per posta.
       *[other] { $count } lettere non sono state accettate. Se occorre, le spedisca per posta.
    }
mailing-resume-until = Può riprendere l'invio fino al { $time }.
mailing-resume-title = Inviare queste lettere una seconda volta?
mailing-send-others = Invia solo le altre ({ $count })
mailing-stopped-by = { $user } ha interrotto l'invio in data { $time }.
mailing-withdrawn-by = { $user } ha ritirato questo invio in data { $time }.
mailing-withdrawn-because = Motivo: { $reason }
mailing-former-user = Un ex utente
mailing-held =
    L'invio è stato interrotto dopo la firma di questa lettera. Se non prosegue, sarà ritirata in data { $time }.
mailing-held-some = Le lettere già firmate saranno ritirate se non prosegue in tempo: le loro righe indicano la data.
mailing-infected = Lettere rifiutate dal nostro antivirus: { $count }.
mailing-unsent-stopped = L'invio è stato interrotto.
mailing-unsent-withdrawn = L'invio è stato ritirato.
mailing-unsent-expired = L’invio è stato interrotto e il termine di accettazione è scaduto. Non ci risulta alcun invito.
mailing-unsent-provider = Il fornitore ha interrotto l'invio.
mailing-unsent-restored =
    I nostri dati sono stati ripristinati da un backup: un invito potrebbe essere partito senza comparire qui. Contatti
    l'assistenza prima di riprendere.
mailing-unsent-sender = L'autore non aveva più il permesso di inviare da questo indirizzo.
mailing-unsent-file = Un file non è più disponibile. Invii questa lettera come nuova raccomandata.
mailing-unsent-quota = Lo spazio della sua organizzazione è esaurito. Contatti l'assistenza.
mailing-unsent-limit =
    La sua organizzazione ha raggiunto il limite giornaliero. Riprenda domani o contatti l'assistenza.
mailing-unsent-deadline =
    L'ultimo giorno per accettare è passato o troppo vicino. Invii questa lettera con un nuovo invio in serie.
mailing-unsent-unavailable = Più tentativi sono falliti per un problema tecnico. Riprovi più tardi.
mailing-unsent-malware =
    Il nostro antivirus ha trovato { $reason } in questa lettera. Faccia controllare il computer e la invii di nuovo
    senza il file infetto.
mailing-unsent-unscanned = Un file è troppo grande per il nostro antivirus. Invii file più piccoli, in più messaggi.
mailing-unsent-refused = Comunichi all'assistenza questo messaggio: { $reason }
mailing-copy = Nuovo invio con questo testo
mailing-copy-gone = Non conserviamo più il testo di questo invio. Ne inizi uno nuovo e lo inserisca di nuovo.
mailing-remind = Sollecita tutte le aperte
mailing-reminded =
    { $count ->
        [one] { $count } promemoria è in viaggio.
       *[other] { $count } promemoria sono in viaggio.
    }
mailing-not-reminded =
    Lettere senza un nuovo promemoria: { $count }. Il limite è uno all'ora e dieci per lettera, fino alla scadenza.
mailing-withdraw = Ritira tutte le aperte
mailing-withdraw-title = Ritirare tutte le lettere aperte?
mailing-withdraw-meaning =
    Non partono altre lettere e quelle non ancora accettate non si potranno più aprire. Il ritiro è definitivo.
mailing-withdraw-notify = Avvisa i destinatari
mailing-withdraw-unsigned =
    Alcune lettere non sono state firmate. I loro file saranno eliminati: le stampi dalle Sue copie.
mailing-downloads = Download
mailing-passphrases = Parole d'ordine (CSV)
mailing-passphrases-hint =
    Per accettare, ogni destinatario ha bisogno della propria parola d'ordine. Scarichi l'elenco e le comunichi per
    telefono o per lettera.
mailing-paper = Lettere da spedire per posta (ZIP)
mailing-paper-hint =
    Da stampare: quelle rifiutate, non recapitabili, ritirate o non accettate in tempo, tranne quelle già gestite, con
    un elenco.
mailing-handled = Gestita
mailing-first-sent = Inviata dapprima a { $recipient } ({ $status })
mailing-partly-handled =
    Le lettere scaricate sono segnate come gestite. Altre sono fallite nel frattempo: scarichi di nuovo per ottenerle.
mailing-not-downloaded =
    Nulla è stato segnato come gestito. Scarichi prima le lettere da spedire per posta.
mailing-mark-missing = Se nel file manca una lettera, la segni nella sua pagina.
mailing-paper-included = Inclusa. I nomi dei file iniziano con il numero di riga.
mailing-paper-listed = Non inclusa.
mailing-paper-missing = Mancante: la nostra copia è stata eliminata o non è leggibile. Stampi la sua.
mailing-paper-incomplete = Lettere mancanti: { $count }. Sono indicate in index.csv.
mailing-zip = Certificati (ZIP)
mailing-zip-hint = Le prove per il suo archivio. Le salvi quando ogni lettera ha un esito.
mailing-csv = Elenco (CSV)
mailing-csv-hint = Tutte le righe con il loro stato, per il foglio di calcolo.

## Mailings: summaries

mailing-outcome-sent = Invio in serie partito
mailing-outcome-incomplete = Invio in serie incompleto
mailing-outcome-withdrawn = Invio ritirato
mailing-outcome-obstacles = Invio in serie da verificare
mailing-outcome-ended = Invio in serie concluso
mailing-summary-sent =
    Tutte le lettere del suo invio sono partite. Le scriveremo in caso di problemi e quando ognuna avrà un esito.
mailing-summary-incomplete = L'invio è terminato e ci sono lettere che non sono partite. Il portale ne indica i motivi.
mailing-summary-withdrawn = Il Suo invio è stato ritirato. Questo è lo stato attuale:
mailing-summary-obstacles = Ci sono nuove segnalazioni sul suo invio. Questo è lo stato attuale:
mailing-summary-ended = Nessuna lettera del suo invio è più aperta. Questo è il risultato:
mailing-summary-news = Nuovi problemi:
mailing-summary-more = Altre lettere con nuovi problemi: { $count }.
mailing-summary-paper =
    Le lettere rifiutate, non recapitabili, ritirate o non accettate in tempo sono pronte nel portale, da stampare per
    la posta.
mailing-file-until =
    Le prove di un invio in serie non arrivano per e-mail. Salvi «Certificati (ZIP)» dal portale entro il { $time }. In
    seguito solo i file salvati proveranno ciò che ha scritto.
mailing-summary-link = Il portale mostra ogni lettera con stato e prove:
