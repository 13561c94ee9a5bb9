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
invitation-page = Si apre in questa pagina:
invitation-looking =
    Guardare la pagina non conferma nulla. Mostra chi scrive e che cosa significa confermare; poi decide lei.
invitation-decline = Se non desidera la raccomandata, può rifiutarla lì, oppure non fare nulla.
invitation-program =
    La apre il servizio di raccomandate elettroniche del suo fornitore di posta. Se usa lei stesso il programma
    fairpost, salvi l'allegato e cominci con:
invitation-late = Guardarla non conferma nulla. Dopo quel termine resta chiusa.
invitation-what =
    { $sender } le ha inviato una raccomandata elettronica. Potrà leggerla dopo averne confermato la ricezione.
invitation-button = Vedi la raccomandata
invitation-safety = Non chiediamo mai la password della sua casella di posta, né un pagamento.
invitation-attachment =
    L'allegato message.fairpost è la raccomandata stessa, cifrata. Non occorre aprirlo. Lo conservi: permette di
    verificare in seguito che nulla è stato modificato.
reminder-subject = Promemoria: raccomandata elettronica da { $sender }
reminder-title = Una raccomandata la attende
reminder-what = Non ha ancora accettato né rifiutato la raccomandata di { $sender }.
reminder-earlier = Per rispondere, apra la nostra e-mail precedente «{ $subject }».
code-mail-subject = Il Suo codice per il messaggio di { $sender }
code-mail-code = Il Suo codice:
code-mail-where = Lo inserisca nella pagina che lo ha chiesto:
code-mail-validity = Il codice è valido per 15 minuti, per l'e-mail raccomandata di { $sender }.
code-mail-warning =
    Non ha chiesto un codice? Allora non deve fare nulla. Non dia il codice a nessuno: con questo qualcuno potrebbe
    accettare il messaggio a Suo nome.

## The recipient's pages

look-title = Ha una raccomandata elettronica
look-meaning = Che cosa succede se accetta
look-you-read = Può leggere subito il messaggio, salvarlo o farselo consegnare nella Sua casella di posta.
look-sender-proves = { $sender } riceve la prova che Lei lo ha accettato, con data e ora. Non si può tornare indietro.
look-nothing-yet = Finora non è successo nulla: aprire questa pagina non conferma niente, e può anche rifiutare.
look-otherwise =
    Se entro il termine non lo accetta e non lo rifiuta, il messaggio resta chiuso per sempre e { $sender } ne viene
    informato.
look-accepted = Ha accettato questo messaggio
look-read-again = Può leggerlo di nuovo. Perché possa farlo soltanto Lei, prima Le inviamo un nuovo codice.
look-late = Il termine per accettare questo messaggio è scaduto
look-late-help =
    Si poteva accettare fino al { $until }. Lo ha accettato prima e non è arrivata risposta? Allora si faccia inviare
    un codice e controlliamo.
code-first = Confermi che è Lei
code-why = Inviamo un codice di sei cifre a { $recipient }. Con questo il messaggio non è ancora accettato.
code-send = Invia il codice
code-second = Inserisca il codice
code-label = Codice ricevuto per e-mail (sei cifre)
code-hint = Lo abbiamo inviato a { $recipient }. Vale fino alle { $time }.
code-accept = Accetta e leggi
code-read = Leggi il messaggio
code-ask = Controlla
code-decline = Rifiuta
code-missed =
    Non è arrivato nessun codice? Guardi nella cartella dello spam o se ne faccia inviare uno nuovo. Allora vale
    soltanto quello nuovo.
code-again = Invia un nuovo codice
code-missing = Inserisca le sei cifre che trova nella nostra e-mail.
code-wrong =
    Questo codice non è giusto. Inserisca quello della nostra e-mail più recente. Tentativi rimasti: { $left }.
code-old = Questo codice non è più valido. Se ne faccia inviare uno nuovo.
code-closed =
    È stato inserito dieci volte un codice sbagliato. Per proteggere il Suo messaggio non si accettano codici fino alle
    { $time }. Dopo torni su questa pagina e si faccia inviare un nuovo codice. Non è stato Lei? Allora qualcun altro
    conosce il link a questa pagina. Senza un codice dalla Sua casella nessuno può leggere o accettare il messaggio.
code-too-many =
    In un'ora sono stati inviati cinque codici. Usi quello della nostra e-mail più recente, o se ne faccia inviare un
    altro dopo le { $time }.
code-bounced =
    Non è stato possibile consegnare a { $recipient } l'e-mail con il codice. Controlli che la sua casella abbia spazio
    e accetti le nostre e-mail, poi si faccia inviare un nuovo codice.
code-unsent = Al momento non è stato possibile inviare il codice. Non si è perso nulla: riprovi tra qualche minuto.
decline-title = Rifiutare definitivamente questo messaggio?
decline-meaning =
    Non potrà mai più leggerlo, e { $sender } riceve la prova che Lei lo ha rifiutato. Non si può annullare.
decline-sure = Sì, rifiuta definitivamente
decline-back = No, torna indietro
end-expired-title = Questo messaggio non si può più aprire
end-expired =
    Si poteva accettare fino al { $until }, e nessuno lo ha fatto. Se Le serve, chieda a { $sender } di inviarlo di
    nuovo.
end-withdrawn-title = Questo messaggio è stato annullato
end-withdrawn =
    { $sender } lo ha annullato prima che fosse accettato. Non si può più aprire, e Lei non deve fare nulla.
end-undeliverable-title = Non è stato possibile consegnare questa raccomandata
end-undeliverable =
    Un server di posta ha segnalato che l'invito non le è arrivato, perciò la raccomandata è stata ritirata
    automaticamente e non si può più aprire. Se le serve, chieda a { $sender } di inviarla di nuovo.
end-refused-title = Ha rifiutato questo messaggio
end-refused =
    Non si può più aprire, e { $sender } ha la prova che Lei lo ha rifiutato. Se invece Le serve, chieda a { $sender }
    di inviarlo di nuovo.
copy-link = Scarica il certificato (PDF)
copy-help = Attesta che cosa è accaduto a questa raccomandata e quando. Chiunque può verificarlo.
copy-later-title = Il certificato non è ancora pronto
copy-later = Nulla è perduto. Riprovi tra qualche minuto.

## The second factor

factor-title = Confermi la sua identità
factor-continue = Continua
factor-closed =
    Ci sono stati dieci tentativi errati. Per proteggere la sua e-mail, il prossimo è possibile dalle { $time }.
factor-passphrase = Le serve anche una parola d'ordine, che { $sender } le comunica separatamente.
factor-passphrase-label = Parola d'ordine
factor-passphrase-wrong = La parola d'ordine non è corretta. Tentativi rimasti: { $left }.
factor-sms = Le serve anche un codice che inviamo per SMS al suo numero che termina con { $digits }.
factor-sms-label = Codice dell'SMS (sei cifre)
factor-sms-again = Invia un nuovo SMS
factor-sms-missing = Inserisca le sei cifre dell'SMS.
factor-sms-wrong = Il codice non è corretto. Inserisca quello del nostro ultimo SMS. Tentativi rimasti: { $left }.
factor-sms-too-many =
    In un'ora sono stati inviati cinque SMS. Usi l'ultimo, oppure ne richieda un altro dopo le { $time }.
factor-sms-unsent = Al momento non è stato possibile inviare l'SMS. Nulla è perduto: riprovi tra qualche minuto.
factor-sms-text = { $code } è il suo codice per la raccomandata di { $sender }. Non lo dia a nessuno.
factor-login = Deve inoltre accedere con { $service }.
factor-login-button = Accedi con { $service }
factor-login-done = Ha effettuato l'accesso come { $name }. La raccomandata non è ancora accettata.
factor-login-unavailable = { $service } non è raggiungibile al momento. Nulla è perduto: riprovi tra qualche minuto.
factor-login-invalid =
    L'accesso è stato annullato, è scaduto o non è verificabile. Nulla è stato firmato. Acceda di nuovo.
factor-login-other-person =
    L'account usato non è quello indicato da { $sender }. Nulla è stato firmato. Usi l'account del destinatario, oppure
    chieda a { $sender } di controllare i dati.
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
read-text = Testo del messaggio
read-remote-pictures = Le immagini da internet non vengono caricate: il mittente saprebbe quando e dove Lei legge.
read-alone = Mostra il testo in una pagina a parte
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
read-source = Versione { $number }
read-event = Appuntamento
read-event-cancelled = Appuntamento annullato
read-event-start = Inizio
read-event-end = Fine
read-event-place = Luogo
read-event-organizer = Organizzato da
read-event-recurring = Questo appuntamento si ripete. Tutte le date sono nel file del calendario.
read-keep = Conservare il messaggio
read-whole = Scarica l'intero messaggio
read-whole-help = Come file (.eml) che i programmi di posta aprono.
read-deliver = Consegna nella mia casella
read-deliver-help = Lo inviamo a { $recipient } come normale e-mail, con tutti gli allegati.
read-delivered-title = Il messaggio è in viaggio
read-delivered = Tra poco sarà nella casella di { $recipient }.
read-undelivered-title = Non è stato possibile inviare il messaggio
read-undelivered = È ancora qui. Riprovi tra qualche minuto, oppure lo scarichi.
read-leave = Chiudi il messaggio
read-leave-help = Anche qualcun altro usa questo computer? Allora chiuda il messaggio prima di andare.
read-left-title = Il messaggio è chiuso
read-left = Per leggerlo di nuovo, apra il link dalla Sua e-mail.
read-to-mail = Torna al messaggio

## Error pages

fault-no-mail-title = Dietro questo link non c'è nessun messaggio
fault-no-mail =
    Forse manca una parte del link: lo apra di nuovo dall'e-mail che ha ricevuto. Qui i messaggi si conservano solo per
    un tempo limitato. Se il Suo è vecchio, chieda al mittente di inviarlo di nuovo.
fault-later-title = Non ha ancora funzionato. Riprovi
fault-later =
    I server che registrano la Sua risposta al momento non sono raggiungibili. Non si è perso nulla. Può premere di
    nuovo senza timore: la Sua risposta conta una volta sola.
fault-try-again = Riprova
fault-undecided-title = Non è ancora deciso
fault-undecided =
    La Sua risposta è arrivata molto tardi, e i server stanno ancora accertando se vale. Riprovi tra qualche minuto.
fault-identify-title = Confermi di nuovo che è Lei
fault-identify =
    Dopo un codice il messaggio viene mostrato per un'ora. Si faccia inviare un nuovo codice. Ne ha appena inserito
    uno? Allora il Suo browser non conserva i cookie: li consenta per questa pagina.
fault-elsewhere-title = Non è successo nulla
fault-elsewhere = La richiesta è arrivata da un altro sito. Apra il link dalla Sua e-mail e prosegua da lì.
fault-certificate-rejected-title = Non è possibile rispondere a questa raccomandata
fault-certificate-rejected =
    Un certificato da cui dipende è stato revocato o non è più valido, perciò la sua risposta non è stata registrata.
    Non dipende da lei e riprovare non serve. Chieda a { $sender } di inviarla di nuovo.
fault-foreign-key-title = Questa raccomandata non si può aprire qui
fault-foreign-key =
    È sigillata per una sua chiave che questo servizio non possiede. Apra l'allegato dell'invito con il programma
    fairpost, oppure chieda a { $sender } di inviarla di nuovo.
fault-ours-title = Qualcosa qui non ha funzionato
fault-ours =
    Non dipende da Lei, e il Suo messaggio non è perso. Riprovi tra qualche minuto. Se non cambia nulla, lo segnali a
    chi gestisce questo servizio.
fault-fraud-title = Questo messaggio non contiene ciò che è stato firmato
fault-fraud =
    { $sender } ha firmato un messaggio e ne ha chiuso un altro, perciò non si può mostrare. Non dipende da Lei, e si
    può provare. Chieda spiegazioni a { $sender }.
fault-fraud-proof-title = Conservare la prova
fault-fraud-proof =
    Salvi entrambi i file. Con questi chiunque può verificare che cosa ha fatto { $sender }, anche senza questa pagina,
    con il programma fairpost:
fault-back = Torna al messaggio
fault-login-title = Questo accesso non è più valido
fault-login = È scaduto o è già stato usato. Nulla è stato firmato. Apra il link della sua e-mail e prosegua da lì.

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
outcome-problem = Problema di consegna
notify-sent = La Sua e-mail raccomandata a { $recipient } è sigillata e in viaggio.
notify-sent-until = Può essere accettata fino a { $until }. Riceverà un avviso quando accadrà, o se non accadrà.
notify-accepted = { $recipient } ha accettato la Sua e-mail raccomandata: { $decided }.
notify-refused = { $recipient } ha rifiutato la Sua e-mail raccomandata: { $decided }. Non è più accettabile.
notify-expired =
    Non è stata registrata in tempo alcuna accettazione della Sua e-mail raccomandata a { $recipient }. La scadenza era
    { $until }. Può inviarla di nuovo.
notify-withdrawn = La Sua e-mail raccomandata a { $recipient } è stata ritirata: { $decided }. Non è più accettabile.
notify-undeliverable =
    Non è stato possibile consegnare la Sua e-mail raccomandata a { $recipient }, che è stata ritirata.
    Non è più accettabile.
notify-reason = Il server di posta ha detto: { $reason }
notify-check-address = Controlli l'indirizzo e invii di nuovo l'e-mail.
notify-certificate-accepted =
    L'allegato certificate.pdf lo documenta. Lo conservi. Contiene la Sua e-mail: chi ha il file può leggerla.
notify-certificate-expired =
    L'allegato certificate.pdf prova che non è stata registrata alcuna accettazione. Non prova il motivo, né la
    spedizione o l'arrivo.
notify-certificate = L'allegato certificate.pdf lo documenta.
notify-certificate-without-mail =
    L'allegato certificate.pdf lo documenta. Non contiene la Sua e-mail, perché il file sarebbe troppo grande
    per una e-mail. Il certificato completo si riceve da { $domain }: chieda quello dello scambio { $exchange }.
notify-footer = Questa e-mail è stata scritta da una macchina. Nessuno legge le risposte.
notify-subject = { $outcome }: { $subject }
notify-posting =
    L'allegato posting.pdf prova entro quando esisteva la Sua e-mail firmata per { $recipient }, anche se nessuno
    risponde. La spedizione è una nostra dichiarazione. Conservi il file.
notify-content-in-posting =
    Per provare il contenuto, lo presenti insieme a posting.pdf o message.opening della nostra prima notifica.
notify-certificate-later = Il certificato è in ritardo e seguirà in un'altra e-mail.
notify-posting-later = La prova di invio è in ritardo e seguirà in un'altra e-mail.
notify-opening-inside =
    Il file contiene la Sua e-mail e prova quindi anche che cosa ha scritto. Chi ha il file può leggerla.
notify-opening-file =
    L'allegato message.opening contiene la Sua e-mail. Insieme a un certificato prova che cosa ha scritto. Lo conservi.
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
    È allegata e nessuno ha verificato chi l'abbia scritta.
report-unknown =
    Un server di posta ha inviato un rapporto sull'invito alla Sua e-mail raccomandata a { $recipient }, che non
    abbiamo potuto interpretare. L'invito potrebbe non essere arrivato. Il rapporto è allegato e nessuno ha verificato
    chi l'abbia scritto.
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
