### Italian.

## Names, dates and labels

language-name = Italiano
service-name = Raccomandata elettronica
date = { $day } { $month } { $year }, ore { $time } ({ $zone })
day = { $day } { $month } { $year }
month-1 = gennaio
month-2 = febbraio
month-3 = marzo
month-4 = aprile
month-5 = maggio
month-6 = giugno
month-7 = luglio
month-8 = agosto
month-9 = settembre
month-10 = ottobre
month-11 = novembre
month-12 = dicembre
in-days = { $count ->
    [one] tra { $count } giorno
   *[other] tra { $count } giorni
}
in-hours = { $count ->
    [one] tra { $count } ora
   *[other] tra { $count } ore
}
in-minutes = { $count ->
    [one] tra { $count } minuto
   *[other] tra { $count } minuti
}
label-from = Da
label-to = A
label-copy = Copia a
label-sent = Inviata
label-until = Si può accettare fino al
label-number = Numero dell'invio
label-languages = Lingua
label-help = Assistenza
label-privacy = Privacy
label-legal = Note legali
label-provider = Servizio di raccomandate elettroniche di { $provider }
label-verified = indirizzo verificato

## The invitation, reminders and the code mail

invitation-subject = Raccomandata elettronica da { $sender }
invitation-page = Può consultarla in questa pagina:
invitation-looking =
    L'apertura della pagina non vale come conferma di ricezione. Vi trova il mittente e gli effetti dell'accettazione.
invitation-decline = Nella stessa pagina può anche rifiutare la raccomandata, oppure può lasciar scadere il termine.
invitation-program =
    Può aprirla con il servizio di raccomandate del Suo fornitore. Se usa il programma fairpost, salvi l'allegato ed
    esegua:
invitation-late = Ciò non vale come conferma di ricezione. Dopo la scadenza non sarà più possibile accettarla.
invitation-what =
    { $sender } Le ha inviato una raccomandata elettronica. Potrà leggerla dopo averne confermato la ricezione.
invitation-among = Lettera { $number } di { $total }. Ognuna si accetta separatamente.
invitation-button = Vedi la raccomandata
invitation-safety = Non chiediamo mai la password della Sua casella di posta, né un pagamento.
invitation-attachment =
    L'allegato message.fairpost è la raccomandata stessa, cifrata. Non occorre aprirlo. Lo conservi: permette di
    verificare in seguito che nulla è stato modificato.
reminder-subject = Promemoria: raccomandata elettronica da { $sender }
reminder-title = Una raccomandata La attende
reminder-what = Non ha ancora accettato né rifiutato la raccomandata di { $sender }.
reminder-earlier = Per rispondere, apra la nostra e-mail precedente «{ $subject }».
answer-accepted-subject = Ha accettato la raccomandata di { $sender }
answer-accepted =
    La Sua accettazione della raccomandata di { $sender } è stata registrata e il mittente ne riceve la prova. Vale dal
    momento indicato sotto, anche se la pagina ha mostrato un errore. Se non ha ancora letto il messaggio, La preghiamo
    di farlo ora.
answer-unrecorded =
    Non abbiamo registrazioni della Sua visita alle nostre pagine. Se non ha accettato questo messaggio, lo comunichi al
    mittente e alla nostra assistenza.
answer-readable-until = Consultabile fino al
answer-reply = Una risposta arriva a { $address } come e-mail ordinaria, senza prova di consegna.
answer-unfinished-subject = Completi la Sua risposta alla raccomandata di { $sender }
answer-unfinished =
    Ha iniziato a rispondere alla raccomandata di { $sender }, ma la risposta non ci risulta completata. Riapra la
    pagina e la completi prima della scadenza, anche se un secondo fornitore l'ha già confermata.
code-mail-subject = Il Suo codice per il messaggio di { $sender }
code-mail-code = Il Suo codice:
code-mail-where = Inserisca il codice in questa pagina:
code-mail-validity = Il codice è valido per 15 minuti, per l'e-mail raccomandata di { $sender }.
code-mail-warning =
    Se non ha richiesto un codice, può ignorare questo messaggio. Non comunichi il codice a terzi: consente di accettare
    la raccomandata a Suo nome.

## The recipient's pages

look-title = Ha una raccomandata elettronica
look-meaning = Che cosa succede se accetta
look-you-read = Può leggere subito il messaggio, salvarlo o farselo consegnare nella Sua casella di posta.
look-sender-proves = { $sender } riceve la prova della Sua accettazione, con data e ora. L'accettazione è definitiva.
look-nothing-yet = L'apertura di questa pagina non vale come conferma di ricezione. Può anche rifiutare il messaggio.
look-otherwise =
    In assenza di risposta entro il termine, il messaggio non potrà più essere aperto e { $sender } ne riceverà
    notifica.
look-accepted = Ha accettato questo messaggio
look-read-again = Per rileggerlo, confermi il Suo indirizzo e-mail con un codice.
look-late = Il termine per accettare questo messaggio è scaduto
look-late-help =
    Il termine è scaduto il { $until }. Se ha accettato in tempo senza ricevere conferma, richieda un codice per
    verificare lo stato.
look-sealed = Scarica il messaggio cifrato
look-sealed-help =
    Il file non è necessario per la lettura. Consente di verificare in seguito che il messaggio non è stato modificato.
code-first = Confermi il Suo indirizzo e-mail
code-why = Invieremo un codice di sei cifre a { $recipient }. La richiesta non vale come accettazione.
code-send = Invia il codice
code-second = Inserisca il codice
code-label = Codice ricevuto per e-mail (sei cifre)
code-hint = Abbiamo inviato il codice a { $recipient }. È valido fino alle { $time }.
code-accept = Accetta e leggi
code-read = Leggi il messaggio
code-ask = Controlla
code-decline = Rifiuta
code-missed = La consegna può richiedere alcuni minuti. Controlli anche la posta indesiderata.
code-again = Invia di nuovo il codice
code-missing = Inserisca le sei cifre che trova nella nostra e-mail.
code-wrong = Codice errato. Tentativi rimasti: { $left }.
code-old = Il codice è scaduto. Ne richieda uno nuovo.
code-closed =
    Dopo dieci tentativi errati, l'inserimento è bloccato fino alle { $time }. In seguito richieda un nuovo codice. Se i
    tentativi non sono Suoi, un'altra persona conosce il link a questa pagina. Senza un codice inviato alla Sua casella
    il messaggio non può essere letto né accettato.
code-too-many =
    È stato raggiunto il limite di cinque codici all'ora. Usi l'ultimo o ne richieda un altro dopo le { $time }.
code-bounced =
    Non è stato possibile consegnare a { $recipient } l'e-mail con il codice. Verifichi che la casella non sia piena e
    non blocchi i nostri messaggi, poi richieda di nuovo il codice.
code-unsent = Non è stato possibile inviare il codice. Riprovi tra qualche minuto.
decline-title = Rifiutare definitivamente questo messaggio?
decline-meaning = Non potrà più leggerlo e { $sender } riceverà la prova del Suo rifiuto. Il rifiuto è definitivo.
decline-sure = Sì, rifiuta definitivamente
decline-back = No, torna indietro
decline-late-title = Questo messaggio non può più essere rifiutato
decline-late =
    Lo aveva già accettato, forse in un'altra finestra. L'accettazione è definitiva, quindi il rifiuto non ha effetto.
end-expired-title = Questo messaggio non si può più aprire
end-expired =
    Non è stato accettato entro il termine del { $until }. Se necessario, chieda a { $sender } di inviarlo di nuovo.
end-undecidable-title = Questo messaggio non può più essere accettato
end-undecidable =
    I server che certificano le consegne non possono più elaborarlo. Ciò non dipende da Lei. Perché possa leggerlo,
    { $sender } deve inviarlo di nuovo.
end-withdrawn-title = Questo messaggio è stato annullato
end-withdrawn =
    Il messaggio di { $sender } è stato annullato prima di essere accettato. Non si può più aprire, e Lei non deve fare
    nulla.
end-undeliverable-title = Non è stato possibile consegnare questa raccomandata
end-undeliverable =
    Un server di posta ha segnalato che l'invito non Le è arrivato, perciò la raccomandata è stata ritirata
    automaticamente e non si può più aprire. Se Le serve, chieda a { $sender } di inviarla di nuovo.
end-refused-title = Ha rifiutato questo messaggio
end-refused =
    Non si può più aprire, e { $sender } ha la prova che Lei lo ha rifiutato. Se invece Le serve, chieda a { $sender }
    di inviarlo di nuovo.
copy-link = Scarica il certificato (PDF)
copy-help = Attesta l'esito dell'invio, con data e ora, ed è verificabile in modo indipendente.
copy-later-title = Il certificato non è ancora pronto
copy-later = Riprovi tra qualche minuto.
lost-title = Richieda di nuovo il link
lost-help = Se non trova più l'invito a una raccomandata, inserisca l'indirizzo a cui è stato inviato.
lost-label = Il Suo indirizzo e-mail
lost-send = Invia il link
lost-invalid = Inserisca un indirizzo e-mail valido.
lost-sent-title = Controlli la Sua casella di posta
lost-sent =
    Se vi sono raccomandate per questo indirizzo, riceverà i link entro pochi minuti. Li inviamo al massimo una volta
    all'ora. Controlli anche la posta indesiderata.
lost-mail-subject = Link alle Sue raccomandate
lost-mail-entry = Da { $sender }, inviata il { $sent }:
lost-mail-note = Questi link sono stati richiesti per il Suo indirizzo e inviati soltanto a Lei.

## The second factor

factor-title = Confermi la Sua identità
factor-continue = Continua
factor-closed =
    Ci sono stati dieci tentativi errati. Per proteggere la Sua e-mail, il prossimo è possibile dalle { $time }.
factor-passphrase = Le serve anche una parola d'ordine, che { $sender } Le comunica separatamente.
factor-passphrase-label = Parola d'ordine
factor-passphrase-wrong = La parola d'ordine non è corretta. Tentativi rimasti: { $left }.
factor-sms = Le serve anche un codice che inviamo per SMS al Suo numero che termina con { $digits }.
factor-sms-label = Codice dell'SMS (sei cifre)
factor-sms-again = Invia un nuovo SMS
factor-sms-missing = Inserisca le sei cifre dell'SMS.
factor-sms-wrong = Codice errato. Tentativi rimasti: { $left }.
factor-sms-too-many =
    In un'ora sono stati inviati cinque SMS. Usi l'ultimo, oppure ne richieda un altro dopo le { $time }.
factor-sms-unsent = Non è stato possibile inviare l'SMS. Riprovi tra qualche minuto.
factor-sms-text = { $code } è il Suo codice per la raccomandata di { $sender }. Non lo comunichi a terzi.
factor-login = Deve inoltre accedere con { $service }.
factor-login-button = Accedi con { $service }
factor-login-done = Ha effettuato l'accesso come { $name }. La raccomandata non è ancora accettata.
factor-login-unavailable = { $service } non è al momento disponibile. Riprovi tra qualche minuto.
factor-login-fault =
    L'accesso con { $service } non è possibile per un guasto del nostro servizio. Il problema non dipende dal Suo
    account. Riprovi più tardi. Se la scadenza è vicina, contatti { $sender }.
factor-login-invalid = L'accesso è stato annullato, è scaduto o non è verificabile. Acceda di nuovo.
factor-login-other-person =
    Questo account non corrisponde ai dati indicati da { $sender }. Usi l'account del destinatario, oppure chieda a
    { $sender } di verificarli.
confirm-notice = Un secondo fornitore, { $provider }, Le chiederà per e-mail di confermare la risposta.
confirm-title = Confermi la Sua risposta
confirm-waiting =
    La Sua risposta non è ancora confermata. { $provider } ha inviato un'e-mail a { $recipient }. Apra il link che
    contiene e confermi lì la risposta. Poi torni su questa pagina per concludere.
confirm-again = Invia di nuovo l'e-mail
confirm-unavailable =
    Al momento { $provider } non può confermare la Sua risposta, che quindi non è stata registrata. Riprovi più tardi.
    Se la scadenza è vicina, contatti { $sender }.
confirm-differs-declined =
    Secondo { $provider } Lei ha rifiutato questa e-mail, che quindi non può essere accettata qui. Se desidera leggerla,
    chieda a { $sender } di inviarla di nuovo.
confirm-differs-accepted =
    Secondo { $provider } Lei ha accettato questa e-mail, che quindi non può essere rifiutata qui. Può accettarla o
    lasciarla scadere.
confirm-mail-subject = Confermi la risposta all'e-mail raccomandata di { $sender }
confirm-why =
    Il fornitore di { $sender } ha chiesto a noi, { $provider }, di confermare se Lei accetta o rifiuta questa e-mail
    raccomandata. Non ne abbiamo il contenuto.
confirm-mail-where = Inserisca il codice su questa pagina:
confirm-mail-warning =
    Il codice è valido per 15 minuti. Non comunichi il link o il codice, nemmeno al fornitore del mittente. Se non ha
    appena risposto a questa raccomandata, ignori questo messaggio.
confirm-final = La Sua risposta farà parte della prova del mittente e non potrà essere modificata.
confirm-code-label = Codice nell'e-mail di { $provider }
confirm-code-old = Questo codice è scaduto. Richieda una nuova e-mail sulla pagina in cui ha risposto alla raccomandata.
confirm-accept = Accetta l'e-mail
confirm-done-title = Manca un ultimo passo
confirm-done-accepted = Abbiamo confermato che Lei accetta questa e-mail.
confirm-done-declined = Abbiamo confermato che Lei rifiuta questa e-mail.
confirm-done-next =
    Torni alla pagina in cui ha risposto la prima volta e concluda lì prima della scadenza. Se l'ha chiusa, usi il link
    nell'invito di { $sender }.

## The opened mail

read-no-subject = (nessun oggetto)
read-remote-pictures = Le immagini esterne sono bloccate per proteggere la Sua privacy.
read-links = I link nel testo portano a:
read-cut = Il testo è molto lungo, e se ne mostra solo l'inizio. Scarichi l'intero messaggio per leggerlo tutto.
read-empty = Il messaggio non ha testo.
read-unreadable = Questo messaggio non si può mostrare qui. Lo scarichi e lo apra con il Suo programma di posta.
read-files = Allegati
read-file = Allegato { $number }
read-forwarded = Messaggio inoltrato
read-incomplete = Questa pagina non mostra tutto il contenuto del messaggio.
read-encrypted = Parte del contenuto è cifrata (S/MIME o PGP). La apra con il programma di posta che ha la Sua chiave.
read-wrapper = Parte del contenuto è in un formato che qui non è stato possibile aprire.
read-styles = Parte della formattazione non viene mostrata, e questo può cambiare il senso del testo.
read-pictures = Alcune immagini non si possono mostrare nel testo. Quelle allegate sono elencate sotto.
read-embedded = Moduli, video e altri contenuti incorporati qui non funzionano.
read-text-pictures = Immagini nel testo:
read-sources = Altre versioni del contenuto:
read-version-file = Altra versione
read-picture-file = Immagine { $number }
read-event = Appuntamento
read-event-cancelled = Appuntamento annullato
read-event-start = Inizio
read-event-end = Fine
read-event-place = Luogo
read-event-organizer = Organizzato da
read-event-recurring = Questo appuntamento si ripete. Tutte le date sono nel file del calendario.
read-time-later = L'ora è indicata nel certificato.
read-reply = Rispondi con e-mail ordinaria
read-keep = Conservare il messaggio
read-whole = Scarica l'intero messaggio
read-whole-help = File .eml, da aprire con il Suo programma di posta.
read-deliver = Consegna nella mia casella
read-deliver-help = Lo inviamo a { $recipient } come normale e-mail, con tutti gli allegati.
read-delivered-title = Il messaggio è stato inviato
read-delivered = Tra poco sarà nella casella di { $recipient }.
read-undelivered-title = Non è stato possibile inviare il messaggio
read-undelivered = Resta disponibile qui. Lo scarichi, oppure riprovi tra qualche minuto.
read-leave = Chiudi il messaggio
read-leave-help = Se usa un computer condiviso, chiuda il messaggio al termine della lettura.
read-left-title = Il messaggio è chiuso
read-left = Per leggerlo di nuovo, apra il link dalla Sua e-mail.
read-to-mail = Torna al messaggio
read-preparing-title = Il messaggio è in preparazione
read-preparing =
    La decifratura di un messaggio di grandi dimensioni può richiedere alcuni minuti. La pagina si aggiornerà
    automaticamente.

## Error pages

fault-no-mail-title = Il link non è valido o è scaduto
fault-no-mail =
    Verifichi di aver usato il link completo dell'invito. I messaggi sono disponibili per un periodo limitato. Se
    necessario, chieda al mittente un nuovo invio.
fault-later-title = Il servizio è temporaneamente non disponibile
fault-later =
    Non è stato possibile confermare la registrazione della Sua risposta. Riprovi: sarà conteggiata una sola volta.
fault-try-again = Riprova
fault-undecided-title = La Sua risposta è in elaborazione
fault-undecided = Stiamo verificando se è pervenuta entro il termine. Riprovi tra qualche minuto.
fault-identify-title = Confermi di nuovo il Suo indirizzo e-mail
fault-identify =
    La sessione dura un'ora. Richieda un nuovo codice. Se ne ha appena inserito uno, consenta i cookie per questo sito.
fault-elsewhere-title = La richiesta non è stata eseguita
fault-elsewhere = La richiesta è arrivata da un altro sito. Apra il link dalla Sua e-mail e prosegua da lì.
fault-certificate-rejected-title = Non è possibile rispondere a questa raccomandata
fault-certificate-rejected =
    Un certificato necessario è stato revocato o non è più valido, perciò la Sua risposta non può essere registrata.
    Chieda a { $sender } un nuovo invio.
fault-foreign-key-title = Questa raccomandata non si può aprire qui
fault-foreign-key =
    È sigillata per una Sua chiave che questo servizio non possiede. Apra l'allegato dell'invito con il programma
    fairpost, oppure chieda a { $sender } di inviarla di nuovo.
fault-storage-title = Al momento non possiamo aprire questo messaggio
fault-storage =
    La causa è un guasto del nostro servizio. Il Suo link è corretto. Riprovi più tardi oppure chieda a { $sender } di
    inviare di nuovo il messaggio.
fault-ours-title = Si è verificato un errore tecnico
fault-ours = Riprovi tra qualche minuto. Se il problema persiste, contatti l'assistenza indicata qui sotto.
fault-fraud-title = Il contenuto del messaggio non corrisponde alla firma
fault-fraud =
    Il contenuto cifrato differisce da quanto firmato da { $sender } e non può essere visualizzato. Chieda chiarimenti a
    { $sender }.
fault-fraud-proof-title = Conservare la prova
fault-fraud-proof =
    Salvi entrambi i file. Con questi chiunque può verificare che cosa ha fatto { $sender }, anche senza questa pagina,
    con il programma fairpost:
fault-back = Torna al messaggio
fault-login-title = Questo accesso non è più valido
fault-login = È scaduto o è già stato utilizzato. Ricominci dal link dell'invito.

## Notifications to the sender

outcome-sent = Inviata
outcome-certificate = Certificato
outcome-posted = Prova di invio
outcome-accepted = Accettata
outcome-refused = Rifiutata
outcome-expired = Non accettata in tempo
outcome-withdrawn = Ritirata
outcome-undeliverable = Non recapitabile
outcome-delayed = In ritardo
outcome-reply = Risposta automatica
outcome-lost = Registrazioni perdute
outcome-undecidable = Da inviare di nuovo
outcome-problem = Problema di consegna
notify-sent = La Sua e-mail raccomandata a { $recipient } è stata sigillata e inviata.
notify-sent-until = Può essere accettata fino al { $until }. Le comunicheremo l'esito.
notify-accepted = { $recipient } ha accettato la Sua e-mail raccomandata: { $decided }.
notify-unrecorded =
    Non abbiamo registrazioni di questa risposta, firmata con una chiave certificata dal nostro servizio. Non possiamo
    quindi confermare come sia stato identificato il destinatario.
notify-refused = { $recipient } ha rifiutato la Sua e-mail raccomandata: { $decided }. Non può più essere accettata.
notify-expired =
    Non è stata registrata in tempo alcuna accettazione della Sua e-mail raccomandata a { $recipient }. La scadenza era
    { $until }. Può inviarla di nuovo.
notify-withdrawn =
    La Sua e-mail raccomandata a { $recipient } è stata ritirata: { $decided }. Non può più essere accettata.
notify-undeliverable =
    Non è stato possibile consegnare la Sua e-mail raccomandata a { $recipient }, che è stata ritirata.
    Non può più essere accettata.
notify-reason = Risposta del server di posta: { $reason }
notify-check-address = Controlli l'indirizzo e invii di nuovo l'e-mail.
notify-certificate-accepted =
    L'allegato certificate.pdf lo documenta. Lo conservi. Contiene la Sua e-mail: chi ha il file può leggerla.
notify-certificate-expired =
    L'allegato certificate.pdf prova che non è stata registrata alcuna accettazione. Non prova il motivo, né la
    spedizione o l'arrivo.
notify-certificate = L'allegato certificate.pdf lo documenta.
notify-certificate-discloses =
    Il file contiene la Sua lettera e ne prova quindi anche il contenuto. Lo conservi al sicuro: chi lo ha può leggere
    la lettera, anche il destinatario.
notify-certificate-without-mail =
    L'allegato certificate.pdf lo documenta. Non contiene la Sua e-mail, perché il file sarebbe troppo grande
    per una e-mail. Il certificato completo si riceve da { $domain }: chieda quello dello scambio { $exchange }.
notify-certificate-large =
    L'allegato certificate.pdf lo documenta. Elenca i Suoi allegati, ma il messaggio è troppo grande per esservi
    incluso. Per provarne il contenuto, conservi certificate.pdf e il messaggio cifrato, message.fairpost.
notify-sealed-kept = Scarichi il messaggio cifrato o ce lo richieda. Lo cancelliamo { $days } giorni dopo il { $until }.
notify-footer = Questo messaggio è stato generato automaticamente. Si prega di non rispondere.
notify-subject = { $outcome }: { $subject }
notify-posting =
    Il PDF allegato prova entro quando esisteva la Sua e-mail firmata per { $recipient }, anche se nessuno
    risponde. La spedizione è una nostra dichiarazione. Conservi il file.
notify-content-in-posting =
    Per provare il contenuto, lo presenti insieme al PDF o al file .opening della nostra prima notifica.
notify-certificate-later = Il certificato è in ritardo e seguirà in un'altra e-mail.
notify-posting-later = La prova di invio è in ritardo e seguirà in un'altra e-mail.
notify-opening-inside =
    Il file contiene la Sua e-mail e prova quindi anche che cosa ha scritto. Chi ha il file può leggerla.
notify-opening-file =
    L'allegato .opening contiene la Sua e-mail. Insieme a un certificato prova che cosa ha scritto. Lo conservi.
notify-opening-only-copy = Non ne conserviamo una copia e non possiamo inviarlo di nuovo.
notify-opening-refused =
    Manca il file che prova che cosa ha scritto: il server di posta lo ha rifiutato. Se il destinatario accetta, il
    certificato prova comunque il contenuto.
notify-passphrase =
    A { $recipient } serve questa parola d'ordine per accettare. La comunichi per telefono, per lettera o di persona,
    non per e-mail:
notify-name-dropped =
    Il Suo nome visualizzato somiglia a un altro indirizzo e-mail, perciò il destinatario vede solo il Suo indirizzo.
    Può cambiare il nome nel programma di posta.
notify-verify-button = Verifica un certificato
notify-verify = Chiunque può verificare l'allegato in questa pagina:
delays-subject = inviti non ancora partiti ({ $count })
delays-what =
    Dopo oltre un'ora, gli inviti alle seguenti raccomandate non hanno ancora lasciato il nostro servizio. Continuiamo a
    provare. Se è urgente, contatti i destinatari in altro modo.
delays-more = Altre raccomandate in ritardo: { $count }.
report-delayed =
    L'invito alla Sua e-mail raccomandata a { $recipient } è in ritardo: non è ancora arrivato e un server di posta
    continua a provare. Se è urgente, contatti il destinatario in altro modo.
report-failed-late =
    Non è stato possibile consegnare l'invito alla Sua e-mail raccomandata a { $recipient }: un server di posta segnala
    che non è arrivato. La pratica era già conclusa e il suo certificato non lo mostra.
report-branch-failed =
    La Sua e-mail raccomandata a { $recipient } è stata inoltrata a { $address }, dove non è stato possibile consegnare
    l'invito. Se { $recipient } porta anche ad altri indirizzi, può essere arrivato a quelli.
report-auto-reply =
    All'invito alla Sua e-mail raccomandata a { $recipient } è arrivata una risposta, per esempio un avviso di assenza.
    È allegata. La provenienza non è stata verificata.
report-unknown =
    Un server di posta ha inviato un rapporto sull'invito alla Sua e-mail raccomandata a { $recipient }, che non abbiamo
    potuto interpretare. L'invito potrebbe non essere arrivato. Il rapporto è allegato. La provenienza non è stata
    verificata.
report-certificate-rejected =
    { $recipient } ha provato a rispondere alla Sua e-mail raccomandata senza riuscirci: un certificato da cui dipende
    è stato revocato o non è più valido. Questa e-mail scadrà. La invii di nuovo.
report-still-open = La Sua e-mail resta aperta e può essere accettata fino a { $until }.
report-never-arrived = L'invito non è arrivato.
report-may-not-have-arrived = L'invito potrebbe non essere mai arrivato.
report-could-not-answer =
    Il destinatario ha provato a rispondere senza riuscirci: un certificato era revocato o non valido.
report-confirmer-failed =
    { $recipient } ha provato a rispondere alla Sua e-mail raccomandata, ma non abbiamo ottenuto la conferma del secondo
    fornitore. Se il problema persiste, la invii di nuovo senza conferma.

## Delivery reports, obstacles and the timeline

invitation-link-only = Questo invito non ha allegati. Può scaricare il messaggio cifrato dalla pagina prima di decidere.
factor-sms-refused =
    Il servizio SMS ha rifiutato il messaggio per questo numero. Chieda a { $sender } di verificare il suo numero.
factor-sms-unconfirmed =
    L’invio dell’SMS non è stato confermato. Se lo riceve, inserisca il codice. Altrimenti richieda un nuovo SMS.
confirm-too-many = { $provider } al momento non può inviare un’altra e-mail. Usi la più recente o riprovi tra un’ora.
outcome-not-sent = Non inviata
notify-advice-size = Il messaggio è troppo grande per uno dei server di posta. Suddivida gli allegati in più messaggi.
notify-advice-filter =
    Un filtro ha respinto l’invito. Chieda al destinatario di autorizzare i suoi messaggi e quelli di { $domain }, poi
    ripeta l’invio.
notify-advice-full = La casella del destinatario è piena. Contatti il destinatario o ripeta l’invio più tardi.
notify-advice-provider =
    Il problema riguarda il nostro servizio, non l’indirizzo. Ci contatti prima di ripetere l’invio.
notify-opening-kept = Ne conserviamo una copia per lei fino al { $date }.
notify-letter-kept =
    Fino al { $date } può leggere la lettera nel portale, inviarla di nuovo e scaricare la prova del contenuto.
notify-opening-fetch =
    Non è stato possibile allegare il file .opening, che prova il contenuto del messaggio. Lo scarichi o ce lo
    richieda, e lo conservi.
notify-portal-button = Apri nel portale
notify-portal =
    Il portale mostra lo stato e tutte le prove. Finché la raccomandata è in attesa, può inviare un promemoria o
    ritirarla:
notify-portal-ended = Il portale mostra lo stato e tutte le prove:
notify-linked-file =
    Importante: il messaggio rimanda a un file in un servizio cloud. È certificato solo il link, non il file. Per
    provarne il contenuto, lo invii come allegato.
notify-empty-attachment = Importante: questi allegati del messaggio sono vuoti (0 byte): { $files }
notify-invalid-pdf =
    Importante: questi allegati sono indicati come PDF, ma hanno un altro contenuto. Potrebbe non essere possibile
    aprirli: { $files }
notify-encrypted-content =
    Importante: il messaggio era già cifrato o protetto. Sono certificati solo i dati cifrati, non il loro contenuto.
    Per provarlo, invii il messaggio senza questa protezione.
notify-not-sent = La sua raccomandata a { $recipient } non è stata inviata.
notify-needs-number =
    Manca il numero di cellulare del destinatario. Ripeta l’invio solo a questo destinatario e aggiunga all’oggetto il
    numero con il prefisso internazionale, ad esempio: [SMS +44 7700 900123]
notify-colleague =
    Il Suo servizio di posta non firma i messaggi interni alla Sua organizzazione, quindi non possiamo verificare che
    questo sia Suo. Non è possibile inviare in questo modo una raccomandata a un collega.
notify-other-domain =
    L’indirizzo del mittente non è abilitato alle raccomandate. Usi il Suo indirizzo abituale, oppure inoltri questo
    messaggio al Suo amministratore.
notify-needs-setting =
    Serve un’impostazione che il suo programma di posta non offre. Inoltri questo messaggio al suo amministratore.
notify-send-in-portal = Può anche inviare la raccomandata dal portale, che offre tutte le opzioni:
notify-details = Dettagli: { $reason }
reason-no-connection = Nessuna connessione al server di posta del fornitore
reason-waiting = L’invito è in attesa del server di posta del fornitore
reason-no-record = La risposta del server di posta all’invito non è stata registrata
reason-certificate = Un certificato era revocato o non più valido
reason-no-cluster = I server che certificano le consegne non erano raggiungibili
reason-foreign-key = Il messaggio è cifrato per una chiave che il fornitore non possiede
reason-internal-error = Si è verificato un errore tecnico presso il fornitore
report-held =
    Un filtro segnala di aver trattenuto l’invito alla sua raccomandata per { $recipient }. Il destinatario potrebbe non
    averlo visto.
report-filtered =
    Un server di posta ha respinto l’invito a { $recipient }. Lo inviamo di nuovo come link, senza allegato. Non deve
    fare nulla.
report-provider-refused =
    L’invito a { $recipient } non è arrivato perché un server respinge i messaggi del nostro servizio. Continueremo a
    provare. In caso di urgenza, contatti il destinatario in altro modo.
report-reminder-failed = Non è stato possibile recapitare un promemoria o un invito successivo a { $recipient }.
report-notification-failed =
    Non è stato possibile recapitarle una notifica precedente. Ne scarichi gli allegati o ce li richieda indicando
    { $exchange }.
report-code-failed =
    È stato richiesto un codice per rispondere alla sua raccomandata, ma non è stato possibile recapitarlo a
    { $recipient }. Senza codice non è possibile accettarla.
report-sms-failed =
    { $recipient } ha tentato di rispondere alla sua raccomandata, ma si è verificato un problema nell’invio del codice
    via SMS. Verifichi il numero di cellulare. Se è errato, ripeta l’invio.
report-login-failed =
    { $recipient } ha tentato di rispondere alla sua raccomandata, ma l’accesso richiesto non è riuscito.
report-answer-failed =
    { $recipient } ha tentato di rispondere alla sua raccomandata, ma un problema tecnico ci ha impedito di confermare
    la risposta.
report-outage-corrected =
    Abbiamo rettificato la nostra precedente dichiarazione su un’interruzione in questo periodo: { $period }.
report-records-lost =
    Le nostre registrazioni di questo periodo sono perdute, per cui non possiamo dire se il servizio sia sempre stato
    disponibile: { $period }.
report-undecidable =
    La Sua e-mail raccomandata a { $recipient } non può più essere accettata, perché i server che certificano le
    consegne non possono più elaborarla. Ciò non dipende dal destinatario. La invii di nuovo: non lo facciamo al posto
    Suo. Non possiamo provare se fosse già stata accettata. Se una prova viene recuperata, Gliela invieremo.
report-undecidable-save =
    Salvi il Suo messaggio e gli allegati. Dopo il { $date } non ne conserviamo alcun contenuto, e un certificato emesso
    in seguito non lo includerà.
report-was-undecidable = Per motivi tecnici non accoglievamo più una risposta a questo messaggio.
report-invitation-unconfirmed =
    A seguito di un guasto tecnico non possiamo dire se abbiamo spedito l’invito della Sua raccomandata a
    { $recipient }. Il destinatario potrebbe non esserne a conoscenza.
report-invitation-unconfirmed-advice =
    Non spediamo di nuovo l’invito di nostra iniziativa. Se la raccomandata serve ancora, invii un promemoria, che
    contiene il link, oppure ci chieda di spedire l’invito. Altrimenti la ritiri.
report-lost =
    A seguito di un guasto tecnico abbiamo perso le registrazioni della Sua e-mail raccomandata a { $recipient }. Il
    link non funziona più e non riceverà altre notifiche al riguardo. Ciò non dipende dal destinatario.
report-lost-certificate =
    L’invio era già concluso. Conservi il certificato allegato, che ne indica l’esito.
report-lost-resend =
    Non possiamo dirLe se sia stata accettata. Se non ha ancora il certificato di consegna, la invii di nuovo: non lo
    facciamo al posto Suo.
report-link-disabled =
    Abbiamo disattivato il link con cui { $recipient } risponde alla Sua raccomandata, che quindi non può più essere
    accettata sulle nostre pagine. Non inviamo altri promemoria. Contatti il destinatario in un altro modo.
report-provider-withdrew = Questo ritiro è stato richiesto da noi, il Suo fornitore. Ci contatti se non se lo aspettava.
report-outage =
    Il nostro servizio è stato interrotto mentre il Suo messaggio era in attesa, il che può aver impedito a
    { $recipient } di rispondere: { $period }.
report-invitation-late = Abbiamo spedito in ritardo l'invito a { $recipient }, riducendo il tempo per rispondere.
report-page-failed =
    La pagina su cui { $recipient } risponde al Suo messaggio è stata aperta, ma ha mostrato un errore tecnico.
report-mail-unavailable =
    A causa di un guasto del nostro servizio non abbiamo potuto leggere la nostra copia della Sua raccomandata. Senza di
    essa { $recipient } non può accettarla sulle nostre pagine. Per sicurezza, la invii di nuovo.
report-chose-to-accept = { $recipient } ha scelto di accettare il Suo messaggio, ma la risposta non è stata completata.
report-chose-to-decline = { $recipient } ha scelto di rifiutare il Suo messaggio, ma la risposta non è stata completata.
report-confirmation-awaited =
    La risposta richiedeva una conferma di { $provider } e poi un ultimo passaggio sulla nostra pagina.
report-display-failed =
    { $recipient } ha accettato la Sua raccomandata, ma un guasto del nostro servizio ci ha impedito di mostrarla.
    Potrebbe non essere stata ancora letta.
report-notice-failed = Non è stato possibile recapitare a { $recipient } la nostra e-mail di conferma dell'accettazione.
report-new-certificate =
    Il file certificate.pdf allegato riporta questa segnalazione. Lo conservi insieme al certificato precedente.
timeline-invited = Invito inviato
timeline-link-sent = Invito inviato solo come link
timeline-server-accepted = Accettato dal server del destinatario
timeline-relayed = Accettato dal server successivo
timeline-delayed = Invito in ritardo
timeline-held = Invito trattenuto da un filtro
timeline-filtered = Invito con allegato respinto
timeline-provider-refused = Un server ha respinto i messaggi del nostro servizio
timeline-bounced = Invito non recapitabile
timeline-forwarding-failed = Non recapitabile a un indirizzo di inoltro
timeline-replied = Risposta automatica ricevuta
timeline-unknown-report = Rapporto di consegna non interpretabile
timeline-reminded = Promemoria inviato
timeline-reminder-bounced = Promemoria o invito successivo non recapitabile
timeline-notification-bounced = Notifica al mittente non recapitabile
timeline-code-sent = Codice inviato via e-mail
timeline-code-failed = Codice non recapitato
timeline-sms-sent = Codice consegnato al servizio SMS
timeline-sms-failed = Problema nell’invio dell’SMS
timeline-login-failed = Accesso non riuscito
timeline-confirmer-failed = Conferma del secondo fornitore non riuscita
timeline-outage = Interruzione del servizio
timeline-outage-corrected = Dichiarazione ritirata: interruzione del servizio
timeline-records-lost = Registrazioni del fornitore perdute
timeline-undecidable = Accettazione non più possibile per motivi tecnici
timeline-link-disabled = Link del destinatario disattivato dal fornitore
timeline-provider-withdrew = Ritiro richiesto dal fornitore
timeline-erased = Contenuto cancellato dal fornitore
timeline-invitation-late = Invito spedito in ritardo, con meno tempo per rispondere
timeline-invitation-unsent = Invito non spedito entro la scadenza
timeline-invitation-unconfirmed = Spedizione dell'invito non accertata
timeline-page-failed = La pagina del destinatario ha mostrato un errore tecnico
timeline-mail-unavailable = La copia del messaggio presso il fornitore era assente o danneggiata
timeline-chose-to-accept = Il destinatario ha scelto di accettare
timeline-chose-to-decline = Il destinatario ha scelto di rifiutare
timeline-confirmation-awaited = Risposta in attesa di conferma da un secondo fornitore
timeline-display-failed = Impossibile mostrare il messaggio accettato
timeline-displayed = Il messaggio accettato è stato mostrato
timeline-notice-failed = Impossibile recapitare al destinatario l'avviso di accettazione
timeline-withdrawal-notice-failed = Impossibile recapitare al destinatario l'avviso di ritiro
timeline-answer-failed = Impossibile registrare la risposta
timeline-authenticated = Destinatario autenticato
