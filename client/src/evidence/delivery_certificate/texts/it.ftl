### The delivery certificate, in Italian.

certificate-title = Certificato di una e-mail raccomandata
certificate-issued-for = Emesso da { $provider } per { $customer }
certificate-recipient-copy = Copia per il destinatario
certificate-code-points =
    I caratteri che mancano nei font sono stampati come punti di codice Unicode, nella forma [U+…].
certificate-continued = Come verificare questo certificato: vedere la pagina seguente
certificate-page = Pagina { $page } di { $pages }

## Outcomes: heading, sentence, and the label of the recorded time

certificate-posted-heading = Firmata e marcata temporalmente
certificate-posted =
    Questa e-mail firmata da { $from } per { $to } esisteva all'ora indicata sotto. Ciò non prova che sia stata spedita.
certificate-posted-time = Esisteva al più tardi
certificate-released-heading = Consegnata
certificate-released =
    { $to } ha accettato questa e-mail di { $from } prima della scadenza, secondo una ricevuta firmata a nome del
    destinatario.
certificate-released-time = Accettata
certificate-refused-heading = Rifiutata
certificate-refused =
    { $to } ha rifiutato questa e-mail di { $from }, secondo un rifiuto firmato a nome del destinatario. I server non la
    sbloccheranno.
certificate-refused-time = Rifiutata
certificate-expired-heading = Non accettata in tempo
certificate-expired =
    Prima della scadenza non è stata registrata alcuna accettazione di questa e-mail di { $from } a { $to }. I server
    non la sbloccheranno.
certificate-expired-time = Scaduta
certificate-withdrawn-heading = Ritirata
certificate-withdrawn =
    Questa e-mail da { $from } a { $to } è stata ritirata prima che fosse accettata. I server non la sbloccheranno.
certificate-withdrawn-time = Ritirata
certificate-undeliverable-heading = Ritirata perché non recapitabile
certificate-undeliverable =
    Questa e-mail da { $from } a { $to } è stata ritirata. Il fornitore del mittente dichiara che non è stato possibile
    consegnarla.
certificate-undeliverable-time = Ritirata
certificate-lead-sender =
    Ciò si basa sui server di «{ $cluster }» e su «{ $authority }», che ha identificato il mittente.
certificate-lead-relies =
    Ciò si basa su «{ $authority }», che ha identificato il destinatario. Nessun secondo fornitore lo ha confermato.
certificate-lead-confirmed = Confermato da «{ $authority }», come secondo fornitore.
certificate-discloses-heading = Questo file rivela la lettera
certificate-discloses = Chi lo riceve, anche il destinatario, può leggere la lettera senza accettarla.

## What the cluster proves

certificate-proved = Provato dai server di certificazione
certificate-proof-details = Dettagli della prova
certificate-number = Numero dell'invio
certificate-from = Da
certificate-to = A
certificate-deadline = Scadenza
certificate-created = Sigillata
certificate-created-value = { $time } (secondo l'orologio del mittente)
certificate-recipient = Destinatario identificato da
certificate-sender = Mittente identificato da
certificate-certified = { $authority }, che ha certificato la chiave di firma per { $address }
certificate-nobody = nessuno: questa prova non contiene firme del destinatario
certificate-decided-by = Deciso da
certificate-confirmed-by = Marca temporale di
certificate-servers = { $names }: { $count } dei { $members } server di «{ $cluster }»
certificate-exchange = Scambio
certificate-cluster = Cluster
certificate-times-utc = Tutti gli orari sono in UTC. In Italia è un'ora più tardi, d'estate due.
certificate-times-local = Fuso orario, salvo diversa indicazione: { $zone }.
certificate-relies = I servizi di identificazione (autorità di certificazione, CA) su cui si basa questa prova
certificate-ca-powers = Che cosa può fare la CA
certificate-ca-as-sender = Il suo gestore avrebbe potuto firmare a nome del mittente.
certificate-ca-as-recipient = Il suo gestore avrebbe potuto firmare a nome del destinatario.
certificate-ca-states = Che cosa dichiara la CA
certificate-ca-authenticated = Ha autenticato il destinatario con { $method }.
certificate-ca-any = Può certificare qualsiasi indirizzo.
certificate-ca-only = Può certificare solo { $domains }.
certificate-ca-only-more = Può certificare solo determinati domini: { $domain } e { $count } in più.
certificate-ca-only-some = Può certificare solo determinati domini ({ $count } in tutto).
certificate-ca-fingerprint = La sua impronta
certificate-caution = Attenzione
certificate-ca-bypassed =
    I server conoscono un servizio di identificazione specifico per { $domain }, che non è stato usato.
certificate-ca-same =
    Un solo servizio di identificazione ha identificato entrambe le parti. Il suo gestore avrebbe potuto creare questa
    prova da solo.
certificate-confirmer = Confermato da
certificate-confirmer-value =
    { $authority }, che dichiara di aver verificato la casella del destinatario e ricevuto la stessa risposta { $time }

## The content

certificate-content = L'e-mail firmata dal mittente
certificate-subject = Oggetto
certificate-message-id = Message-ID
certificate-attachment = Allegato
certificate-attachment-value = { $name } ({ $bytes } byte)
certificate-unnamed = senza nome
certificate-attachments = Allegati
certificate-no-attachments = nessuno
certificate-unlisted-attachments = non elencati, perché il messaggio ha troppe parti o troppi livelli
certificate-more-attachments = altri { $count }, non elencati qui

## The provider's word

certificate-stated = Dichiarato dal fornitore, non provato dai server
certificate-stated-subject = (secondo il mittente; non provato) { $subject }
certificate-event-proved = { $event } (provato sopra)
certificate-event-submitted = Ricevuta dal mittente
certificate-event-invitation-sent = Invito consegnato al server di posta
certificate-event-link-sent = Invito inviato solo come link, senza il messaggio sigillato
certificate-event-server-accepted = Invito accettato dal server di posta del destinatario
certificate-event-invitation-relayed = Invito accettato dal server successivo (non è noto se sia del destinatario)
certificate-event-invitation-filtered = Invito con allegato respinto
certificate-event-provider-refused = Un server ha respinto i messaggi del fornitore
certificate-event-invitation-held = Invito segnalato come trattenuto da un filtro
certificate-event-forwarding-failed = Invito respinto a un indirizzo di inoltro
certificate-event-reminder-bounced = Promemoria o invito successivo respinto
certificate-event-reply-received = Risposta all’invito ricevuta (autore non verificato)
certificate-event-report-received = Ricevuto un rapporto di consegna non interpretabile
certificate-event-code-failed = Impossibile recapitare il codice via e-mail
certificate-event-sms-failed = Problema nell’invio del codice via SMS
certificate-event-login-failed = Accesso richiesto non riuscito
certificate-event-confirmer-failed = Conferma del secondo fornitore non riuscita
certificate-event-answer-failed = Impossibile registrare la risposta del destinatario
certificate-event-outage = Interruzione del servizio
certificate-event-outage-corrected = Dichiarazione ritirata: interruzione del servizio
certificate-event-records-lost = Registrazioni del fornitore perdute
certificate-event-undecidable = Accettazione non più possibile per motivi tecnici
certificate-event-link-disabled = Link del destinatario disattivato dal fornitore
certificate-event-provider-withdrew = Ritiro richiesto dal fornitore
certificate-event-content-erased = Contenuto cancellato dal fornitore
certificate-event-invitation-late = Invito spedito in ritardo, con meno tempo per rispondere
certificate-event-invitation-unsent = Invito non spedito entro la scadenza
certificate-event-invitation-unconfirmed = Spedizione dell'invito non accertata
certificate-event-page-failed = La pagina del destinatario ha mostrato un errore tecnico
certificate-event-mail-unavailable = La copia del messaggio presso il fornitore era assente o danneggiata
certificate-event-chose-to-accept = Il destinatario ha scelto di accettare
certificate-event-chose-to-decline = Il destinatario ha scelto di rifiutare
certificate-event-confirmation-awaited = Risposta in attesa di conferma da un secondo fornitore
certificate-event-display-failed = Impossibile mostrare il messaggio accettato
certificate-event-displayed = Il messaggio accettato è stato mostrato
certificate-event-notice-failed = Impossibile recapitare al destinatario l'avviso di accettazione
certificate-event-until = { $event } fino a { $until }
certificate-timeline = Cronologia
certificate-see-details = Vedere la cronologia alla fine
certificate-obstacle-outage = Secondo il fornitore, il servizio è stato interrotto da { $from } a { $until }.
certificate-obstacle-outages = Non è stata l'unica interruzione.
certificate-obstacle-outage-corrected = Il fornitore ha rettificato una precedente dichiarazione su un’interruzione.
certificate-obstacle-records-lost = Secondo il fornitore, le sue registrazioni di parte di questo periodo sono perdute.
certificate-obstacle-undecidable = Secondo il fornitore, per motivi tecnici non ha più accolto risposte.
certificate-obstacle-link-disabled =
    Secondo il fornitore, ha disattivato il link del destinatario prima della scadenza, il che può aver impedito una
    risposta.
certificate-obstacle-provider-withdrew = Secondo il fornitore, ha richiesto esso stesso il ritiro.
certificate-obstacle-late =
    Secondo il fornitore, l'invito è stato spedito in ritardo, riducendo il tempo per rispondere.
certificate-obstacle-unsent = Secondo il fornitore, non è stato possibile spedire l'invito entro la scadenza.
certificate-obstacle-unconfirmed =
    Secondo il fornitore, non è noto se l'invito sia stato spedito. Il destinatario potrebbe quindi non aver mai saputo
    di questo messaggio.
certificate-obstacle-delayed =
    Secondo il fornitore, l'invito è rimasto in attesa e non ne è stata segnalata la consegna in tempo. Il destinatario
    potrebbe non aver saputo di questa e-mail.
certificate-obstacle-bounced =
    Secondo il fornitore, l'invito è tornato indietro come non recapitabile. Il destinatario potrebbe non aver saputo di
    questa e-mail.
certificate-obstacle-blocked =
    Secondo il fornitore, un server di posta ha rifiutato o trattenuto l'invito. Il destinatario potrebbe non aver
    saputo di questa e-mail.
certificate-obstacle-mail =
    Secondo il fornitore, la sua copia del messaggio era assente o danneggiata, il che può aver impedito una risposta.
certificate-obstacle-accept =
    Secondo il fornitore, il destinatario ha scelto di accettare, ma la risposta non è stata completata.
certificate-obstacle-decline =
    Secondo il fornitore, il destinatario ha scelto di rifiutare, ma la risposta non è stata completata.
certificate-obstacle-unrecorded =
    Il fornitore dichiara di non avere registrazioni di questa risposta, firmata con una chiave certificata da una delle
    sue CA.
certificate-obstacle-display =
    Secondo il fornitore, un guasto ha impedito di mostrare il messaggio accettato. Vedere le sue dichiarazioni.
certificate-obstacle =
    Secondo il fornitore, un tentativo di risposta ha incontrato un ostacolo tecnico. Vedere le sue dichiarazioni.
certificate-event-invitation-bounced = Invito respinto
certificate-event-invitation-delayed = Invito in ritardo
certificate-event-authenticated = Destinatario autenticato
certificate-event-reminder-sent = Promemoria inviato
certificate-event-code-sent = Codice inviato per e-mail
certificate-event-sms-code-sent = Codice consegnato al servizio SMS
certificate-more-events = Altri { $count } eventi non sono elencati qui
certificate-authenticated = Destinatario autenticato con
certificate-method-email-code = il link nell'invito e un codice inviato alla stessa casella
certificate-method-passphrase = l'accesso alla casella e una passphrase del mittente
certificate-method-sms-code = l'accesso alla casella e un codice inviato per SMS
certificate-method-openid-connect = l'accesso alla casella e un login con OpenID Connect
certificate-method-program = una chiave API: ha risposto un programma, non una persona
certificate-verified-name = Nome verificato
certificate-reference = Riferimento del mittente
certificate-content-proof = Prova del contenuto
certificate-content-in-opening =
    Non è in questo file. Serve anche il file .opening del mittente, o un certificato che contenga la lettera.
certificate-content-in-sealed-mail = Troppo grande per questo file. Serve anche l'e-mail cifrata (il file .fairpost).
certificate-letter-digest = SHA-256 della lettera
certificate-sender-key = Chiave del mittente
certificate-recipient-key = Chiave del destinatario
certificate-key-held = custodita dal fornitore
certificate-operators = Server gestiti da
certificate-operators-unnamed = non indicato: lo chieda al fornitore
certificate-published = ID del cluster pubblicato su

## Limits

certificate-not-proved = Che cosa non prova
certificate-not-read = che qualcuno abbia letto l'e-mail o ne condivida il contenuto
certificate-not-known = che il destinatario conoscesse il contenuto
certificate-not-who = quale persona abbia risposto o chi avesse la chiave di firma: è certificato solo un indirizzo
certificate-not-confirmer = che il certificato del fornitore che conferma non fosse revocato
certificate-not-owners = che i server e i servizi di identificazione abbiano proprietari diversi
certificate-not-silence = perché non sia stata registrata una risposta, né che il servizio fosse sempre raggiungibile
certificate-not-sent = che l'e-mail sia stata spedita o sia arrivata
certificate-not-arrived = che l'e-mail sia arrivata nella casella del destinatario
certificate-not-why = chi abbia ritirato l'e-mail e perché: è una dichiarazione del fornitore
certificate-not-opened =
    che l'e-mail sigillata avrebbe mostrato questo contenuto: è provato solo che il mittente lo ha firmato

## Embedded files

certificate-inside = Che cosa contiene
certificate-attached = Allegati a questo file: { $files }.
certificate-file-proof = la prova
certificate-file-posting = la prova di deposito
certificate-file-mail = l'e-mail sigillata
certificate-file-opening = l'e-mail con l'apertura del suo impegno
certificate-mail-absent = L'e-mail non è inclusa.
certificate-mail-readable = Chi ha questo file può leggere l'e-mail.
certificate-mail-shown = La pagina di verifica mostra e stampa il testo dell'e-mail.
certificate-mail-locked = Il file non apre l'e-mail.

## Verification

certificate-check = Come verificarlo
certificate-unsealed =
    Questa pagina è solo un riassunto, e chiunque potrebbe stamparne una simile. Conta la prova contenuta in questo
    file.
certificate-sealed =
    Questo file è stato emesso con un sigillo elettronico, visibile nei lettori PDF. Se manca o non è integro, chiunque
    può aver modificato queste pagine. La prova contenuta non ne dipende. Una stampa non ha né l'uno né l'altra.
certificate-check-page = Trascini questo file sulla pagina di verifica Fairpost, che non carica nulla in rete:
certificate-check-command =
    Chiunque può verificare la prova senza rete, con la pagina di verifica Fairpost (verify.html) o il programma libero
    fairpost:
certificate-check-trust =
    Il file cluster.trust dice di quali server si tratta. Lo si chiede ai loro gestori o a un'altra persona di fiducia:
    non a chi ha consegnato questo certificato.
certificate-help = Assistenza

## Dates. The lists begin with Monday and January

certificate-moment = { $weekday } { $day } { $month } { $year }, ore { $time } { $zone }
certificate-day = { $day } { $month } { $year }
certificate-clock = { $time } { $zone }
certificate-weekdays = lunedì martedì mercoledì giovedì venerdì sabato domenica
certificate-months = gennaio febbraio marzo aprile maggio giugno luglio agosto settembre ottobre novembre dicembre
