### French. Machine-written: no native speaker has read it yet.

## Names, dates and labels

language-name = Français
service-name = Courrier recommandé
date = { $day } { $month } { $year } à { $time } ({ $zone })
day = { $day } { $month } { $year }
month-1 = janvier
month-2 = février
month-3 = mars
month-4 = avril
month-5 = mai
month-6 = juin
month-7 = juillet
month-8 = août
month-9 = septembre
month-10 = octobre
month-11 = novembre
month-12 = décembre
in-days = { $count ->
    [one] dans { $count } jour
   *[other] dans { $count } jours
}
in-hours = { $count ->
    [one] dans { $count } heure
   *[other] dans { $count } heures
}
in-minutes = { $count ->
    [one] dans { $count } minute
   *[other] dans { $count } minutes
}
label-from = De
label-to = À
label-copy = Copie à
label-sent = Envoyé le
label-until = À accepter avant le
label-number = Numéro de l'envoi
label-languages = Langue
label-help = Aide
label-privacy = Confidentialité
label-legal = Mentions légales
label-provider = Service de courrier recommandé de { $provider }
label-verified = adresse vérifiée

## The invitation, reminders and the code mail

invitation-subject = Courrier recommandé de { $sender }
invitation-page = Vous pouvez le consulter sur cette page :
invitation-looking =
    L'ouverture de la page ne vaut pas accusé de réception. Elle indique l'expéditeur et les effets de l'acceptation.
invitation-decline = Vous pouvez également y refuser le courrier, ou laisser expirer le délai.
invitation-program =
    Vous pouvez l'ouvrir avec le service de recommandés de votre fournisseur. Si vous utilisez le programme fairpost,
    enregistrez la pièce jointe et exécutez :
invitation-late = Cela ne vaut pas accusé de réception. Passé le délai, le courrier ne pourra plus être accepté.
invitation-what =
    { $sender } vous a envoyé un courrier recommandé électronique. Vous pourrez le lire après en avoir confirmé la
    réception.
invitation-among = Courrier { $number } sur { $total }. Chacun s'accepte séparément.
invitation-button = Voir le recommandé
invitation-safety = Nous ne demandons jamais le mot de passe de votre messagerie, ni aucun paiement.
invitation-attachment =
    La pièce jointe message.fairpost est le courrier lui-même, chiffré. Inutile de l'ouvrir. Conservez-la : elle permet
    de vérifier plus tard que rien n'a été modifié.
reminder-subject = Rappel : courrier recommandé de { $sender }
reminder-title = Un recommandé vous attend
reminder-what = Vous n'avez pas encore accepté ni refusé le recommandé de { $sender }.
reminder-earlier = Pour y répondre, ouvrez notre message précédent « { $subject } ».
answer-accepted-subject = Vous avez accepté le recommandé de { $sender }
answer-accepted =
    Votre acceptation du recommandé de { $sender } a été enregistrée, et l'expéditeur en reçoit la preuve. Elle vaut à
    partir de la date ci-dessous, même si la page a affiché une erreur. Si vous n'avez pas encore lu le courrier,
    veuillez le faire maintenant.
answer-unrecorded =
    Nous n’avons aucune trace de votre visite sur nos pages. Si vous n’avez pas accepté ce courrier, veuillez en
    informer l’expéditeur et notre assistance.
answer-readable-until = Consultable jusqu'au
answer-reply = Une réponse est envoyée à { $address } par e-mail ordinaire, sans preuve de remise.
answer-unfinished-subject = Veuillez terminer votre réponse au recommandé de { $sender }
answer-unfinished =
    Vous avez commencé à répondre au recommandé de { $sender }, mais nous n'avons pas trace d'une réponse complète.
    Veuillez rouvrir la page et y terminer avant l'échéance, même si un second prestataire a déjà confirmé votre
    réponse.
code-mail-subject = Votre code pour le courrier de { $sender }
code-mail-code = Votre code :
code-mail-where = Saisissez le code sur cette page :
code-mail-validity = Le code est valable 15 minutes, pour le recommandé de { $sender }.
code-mail-warning =
    Si vous n'avez pas demandé de code, vous pouvez ignorer ce message. Ne communiquez pas ce code : il permet
    d'accepter le courrier en votre nom.

## The recipient's pages

look-title = Vous avez reçu un courrier recommandé
look-meaning = Ce que signifie accepter
look-you-read = Vous pouvez lire le courrier aussitôt, l'enregistrer ou le recevoir dans votre messagerie.
look-sender-proves = { $sender } reçoit une preuve datée de votre acceptation. L'acceptation est définitive.
look-nothing-yet = L'ouverture de cette page ne vaut pas accusé de réception. Vous pouvez aussi refuser le courrier.
look-otherwise =
    Sans réponse de votre part dans le délai, le courrier ne pourra plus être ouvert et { $sender } en sera informé.
look-accepted = Vous avez accepté ce courrier
look-read-again = Pour le relire, veuillez confirmer votre adresse e-mail à l'aide d'un code.
look-late = Le délai pour accepter ce courrier est écoulé
look-late-help =
    Le délai a expiré le { $until }. Si vous avez accepté le courrier à temps sans obtenir de confirmation, demandez un
    code pour vérifier son statut.
look-sealed = Télécharger le courrier chiffré
look-sealed-help =
    Ce fichier n'est pas nécessaire à la lecture. Il permet de vérifier plus tard que le courrier n'a pas été modifié.
code-first = Confirmez votre adresse e-mail
code-why = Nous envoyons un code à six chiffres à { $recipient }. Cela ne vaut pas encore acceptation.
code-send = M'envoyer le code
code-second = Saisissez le code
code-label = Code reçu par e-mail (six chiffres)
code-hint = Nous l'avons envoyé à { $recipient }. Il est valable jusqu'à { $time }.
code-accept = Accepter et lire le courrier
code-read = Lire le courrier
code-ask = Vérifier
code-decline = Refuser le courrier
code-missed = L'e-mail peut mettre quelques minutes à arriver. Pensez à vérifier vos courriers indésirables.
code-again = Renvoyer le code
code-missing = Saisissez les six chiffres qui figurent dans notre message.
code-wrong = Code incorrect. Tentatives restantes : { $left }.
code-old = Ce code a expiré. Veuillez en demander un nouveau.
code-closed =
    Après dix tentatives incorrectes, la saisie est bloquée jusqu'à { $time }. Veuillez ensuite demander un nouveau
    code. Si vous n'êtes pas à l'origine de ces tentatives, un tiers connaît le lien de cette page. Le courrier ne peut
    être ni lu ni accepté sans un code reçu dans votre messagerie.
code-too-many =
    Cinq codes ont été envoyés en une heure. Utilisez celui de notre dernier message, ou demandez-en un autre après
    { $time }.
code-bounced =
    Le message contenant le code n'a pas pu être remis à { $recipient }. Vérifiez que votre boîte n'est pas pleine et
    accepte nos messages, puis demandez un nouveau code.
code-unsent = Le code n'a pas pu être envoyé. Veuillez réessayer dans quelques minutes.
decline-title = Refuser définitivement ce courrier ?
decline-meaning = Vous ne pourrez jamais le lire, et { $sender } recevra une preuve de votre refus. C'est irréversible.
decline-sure = Oui, refuser définitivement
decline-back = Non, revenir
decline-late-title = Ce courrier ne peut plus être refusé
decline-late =
    Vous l'aviez déjà accepté, peut-être dans une autre fenêtre. Une acceptation est définitive, le refus est donc sans
    effet.
end-expired-title = Ce courrier ne peut plus être ouvert
end-expired =
    Il n'a pas été accepté avant l'échéance du { $until }. Si nécessaire, demandez à { $sender } de le renvoyer.
end-undecidable-title = Ce courrier ne peut plus être accepté
end-undecidable =
    Les serveurs qui certifient les distributions ne peuvent plus le traiter. Vous n’y êtes pour rien. Pour que vous
    puissiez le lire, { $sender } doit le renvoyer.
end-withdrawn-title = Ce courrier a été retiré
end-withdrawn =
    Le courrier de { $sender } a été retiré avant d’être accepté. Il ne peut plus être ouvert, et vous n’avez rien à
    faire.
end-undeliverable-title = Ce courrier n'a pas pu être distribué
end-undeliverable =
    Un serveur de messagerie a signalé que l'invitation ne vous est pas parvenue. Le courrier a donc été retiré
    automatiquement et ne peut plus être ouvert. Si vous en avez besoin, demandez à { $sender } de le renvoyer.
end-refused-title = Vous avez refusé ce courrier
end-refused =
    Il ne peut plus être ouvert, et { $sender } a une preuve de votre refus. Si vous en avez finalement besoin,
    demandez à { $sender } de le renvoyer.
copy-link = Télécharger votre attestation (PDF)
copy-help = Elle indique l'issue de cet envoi, avec la date et l'heure, et peut être vérifiée de manière indépendante.
copy-later-title = L'attestation n'est pas encore prête
copy-later = Veuillez réessayer dans quelques minutes.
lost-title = Recevoir à nouveau votre lien
lost-help = Si vous ne retrouvez plus l'invitation à un recommandé, saisissez l'adresse à laquelle elle a été envoyée.
lost-label = Votre adresse e-mail
lost-send = M'envoyer le lien
lost-invalid = Veuillez saisir une adresse e-mail valide.
lost-sent-title = Veuillez consulter votre messagerie
lost-sent =
    Si des recommandés sont disponibles pour cette adresse, vous recevrez les liens dans quelques minutes. Nous les
    envoyons au plus une fois par heure. Pensez à vérifier vos courriers indésirables.
lost-mail-subject = Liens vers vos courriers recommandés
lost-mail-entry = De { $sender }, envoyé le { $sent } :
lost-mail-note = Ces liens ont été demandés pour votre adresse et n'ont été envoyés qu'à vous.

## The second factor

factor-title = Confirmez votre identité
factor-continue = Continuer
factor-closed = Dix essais ont échoué. Pour protéger votre courrier, le prochain sera possible à { $time }.
factor-passphrase = Il vous faut aussi une phrase secrète, que { $sender } vous communique séparément.
factor-passphrase-label = Phrase secrète
factor-passphrase-wrong = Cette phrase secrète est incorrecte. Essais restants : { $left }.
factor-sms = Il vous faut aussi un code que nous envoyons par SMS à votre numéro se terminant par { $digits }.
factor-sms-label = Code reçu par SMS (six chiffres)
factor-sms-again = Envoyer un nouveau SMS
factor-sms-missing = Saisissez les six chiffres du SMS.
factor-sms-wrong = Code incorrect. Tentatives restantes : { $left }.
factor-sms-too-many =
    Cinq SMS ont été envoyés en une heure. Utilisez le dernier, ou demandez-en un autre après { $time }.
factor-sms-unsent = Le SMS n'a pas pu être envoyé. Veuillez réessayer dans quelques minutes.
factor-sms-text = { $code } est votre code pour le recommandé de { $sender }. Ne le communiquez pas.
factor-login = Vous devez aussi vous connecter avec { $service }.
factor-login-button = Se connecter avec { $service }
factor-login-done = Vous êtes connecté en tant que { $name }. Le courrier n'est pas encore accepté.
factor-login-unavailable = { $service } est actuellement indisponible. Veuillez réessayer dans quelques minutes.
factor-login-fault =
    La connexion avec { $service } est impossible en raison d'un incident de notre service. Votre compte n'est pas en
    cause. Veuillez réessayer plus tard. Si l'échéance est proche, contactez { $sender }.
factor-login-invalid = La connexion a été annulée, a expiré ou n'a pas pu être vérifiée. Veuillez vous reconnecter.
factor-login-other-person =
    Ce compte ne correspond pas aux informations fournies par { $sender }. Utilisez le compte du destinataire, ou
    demandez à { $sender } de les vérifier.
confirm-notice = Un second prestataire, { $provider }, vous demandera par e-mail de confirmer votre réponse.
confirm-title = Confirmez votre réponse
confirm-waiting =
    Votre réponse n'est pas encore confirmée. { $provider } a envoyé un e-mail à { $recipient }. Ouvrez le lien qu'il
    contient et confirmez-y votre réponse. Revenez ensuite sur cette page pour terminer.
confirm-again = Renvoyer l'e-mail
confirm-unavailable =
    { $provider } ne peut pas confirmer votre réponse pour le moment ; elle n'a donc pas été enregistrée. Veuillez
    réessayer plus tard. Si l'échéance est proche, contactez { $sender }.
confirm-differs-declined =
    Selon { $provider }, vous avez refusé ce courrier ; il ne peut donc pas être accepté ici. Pour le lire, demandez à
    { $sender } de le renvoyer.
confirm-differs-accepted =
    Selon { $provider }, vous avez accepté ce courrier ; il ne peut donc pas être refusé ici. Vous pouvez l'accepter ou
    le laisser expirer.
confirm-mail-subject = Confirmez votre réponse au recommandé de { $sender }
confirm-why =
    Le prestataire de { $sender } nous a demandé, à nous { $provider }, de confirmer si vous acceptez ou refusez ce
    recommandé. Nous n'en avons pas le contenu.
confirm-mail-where = Saisissez le code sur cette page :
confirm-mail-warning =
    Le code est valable 15 minutes. Ne communiquez ni le lien ni le code, même au prestataire de l'expéditeur. Si vous
    ne venez pas de répondre à ce recommandé, ignorez ce message.
confirm-final = Votre réponse fera partie de la preuve de l'expéditeur et ne pourra pas être modifiée.
confirm-code-label = Code figurant dans l'e-mail de { $provider }
confirm-code-old = Ce code a expiré. Demandez un nouvel e-mail sur la page où vous avez répondu au recommandé.
confirm-accept = Accepter le courrier
confirm-done-title = Il reste une étape
confirm-done-accepted = Nous avons confirmé que vous acceptez ce courrier.
confirm-done-declined = Nous avons confirmé que vous refusez ce courrier.
confirm-done-next =
    Retournez sur la page où vous avez d'abord répondu et terminez-y avant l'échéance. Si vous l'avez fermée, utilisez
    le lien de l'invitation de { $sender }.

## The opened mail

read-no-subject = (sans objet)
read-remote-pictures = Les images externes sont bloquées pour protéger votre vie privée.
read-links = Les liens du texte mènent à :
read-cut = Le texte est très long, et seul son début est affiché. Téléchargez le courrier complet pour tout lire.
read-empty = Le courrier n'a pas de texte.
read-unreadable =
    Ce courrier ne peut pas être affiché ici. Téléchargez-le et ouvrez-le avec votre logiciel de messagerie.
read-files = Pièces jointes
read-file = Pièce jointe { $number }
read-forwarded = Message transféré
read-incomplete = Cette page ne montre pas tout le contenu du courrier.
read-encrypted =
    Une partie du contenu est chiffrée (S/MIME ou PGP). Ouvrez-la avec le logiciel de messagerie qui a votre clé.
read-wrapper = Une partie du contenu est dans un format qui n'a pas pu être ouvert ici.
read-styles = Une partie de la mise en forme n'est pas affichée, ce qui peut changer le sens du texte.
read-pictures =
    Certaines images ne peuvent pas être affichées dans le texte. Celles qui sont jointes figurent ci-dessous.
read-embedded = Les formulaires, vidéos et autres contenus intégrés ne fonctionnent pas ici.
read-text-pictures = Images du texte :
read-sources = Autres versions du contenu :
read-version-file = Autre version
read-picture-file = Image { $number }
read-event = Rendez-vous
read-event-cancelled = Rendez-vous annulé
read-event-start = Début
read-event-end = Fin
read-event-place = Lieu
read-event-organizer = Organisateur
read-event-recurring = Ce rendez-vous se répète. Le fichier de calendrier contient toutes les dates.
read-time-later = L'heure figure sur votre attestation.
read-reply = Répondre par e-mail ordinaire
read-keep = Conserver le courrier
read-whole = Télécharger le courrier complet
read-whole-help = Fichier .eml, à ouvrir dans votre logiciel de messagerie.
read-deliver = Le recevoir dans ma messagerie
read-deliver-help = Nous l'envoyons à { $recipient } comme un e-mail ordinaire, avec toutes les pièces jointes.
read-delivered-title = Le courrier est en route
read-delivered = Il sera dans la messagerie de { $recipient } dans un instant.
read-undelivered-title = Le courrier n'a pas pu être envoyé
read-undelivered = Il reste disponible ici. Veuillez le télécharger, ou réessayer dans quelques minutes.
read-leave = Fermer le courrier
read-leave-help = Sur un ordinateur partagé, veuillez fermer le courrier après l'avoir consulté.
read-left-title = Le courrier est fermé
read-left = Pour le relire, ouvrez le lien reçu par e-mail.
read-to-mail = Retour au courrier
read-preparing-title = Votre courrier est en cours de préparation
read-preparing =
    Le déchiffrement d'un courrier volumineux peut prendre quelques minutes. Cette page s'actualisera automatiquement.

## Error pages

fault-no-mail-title = Ce lien est invalide ou a expiré
fault-no-mail =
    Veuillez vérifier que vous avez utilisé le lien complet de votre invitation. Les courriers sont disponibles pour une
    durée limitée. Au besoin, demandez à l'expéditeur de renvoyer le vôtre.
fault-later-title = Le service est temporairement indisponible
fault-later =
    Nous n'avons pas pu confirmer l'enregistrement de votre réponse. Veuillez réessayer. Elle ne sera prise en compte
    qu'une fois.
fault-try-again = Réessayer
fault-undecided-title = Votre réponse est en cours de traitement
fault-undecided = Nous vérifions encore si elle est parvenue dans le délai. Veuillez réessayer dans quelques minutes.
fault-identify-title = Veuillez confirmer à nouveau votre adresse e-mail
fault-identify =
    Une session dure une heure. Veuillez demander un nouveau code. Si vous venez d'en saisir un, autorisez les cookies
    pour ce site.
fault-elsewhere-title = La demande n'a pas été traitée
fault-elsewhere = La demande venait d'un autre site. Ouvrez le lien reçu par e-mail et continuez à partir de là.
fault-certificate-rejected-title = Il est impossible de répondre à ce courrier
fault-certificate-rejected =
    Un certificat requis a été révoqué ou n'est plus valable : votre réponse ne peut pas être enregistrée. Veuillez
    demander à { $sender } de renvoyer le courrier.
fault-foreign-key-title = Ce courrier ne peut pas être ouvert ici
fault-foreign-key =
    Il est chiffré pour l'une de vos clés que ce service ne possède pas. Ouvrez la pièce jointe de l'invitation avec le
    programme fairpost, ou demandez à { $sender } de renvoyer le courrier.
fault-storage-title = Nous ne pouvons pas ouvrir ce courrier pour le moment
fault-storage =
    La cause est un incident de notre service. Votre lien est correct. Veuillez réessayer plus tard, ou demander à
    { $sender } de renvoyer le courrier.
fault-ours-title = Une erreur technique s'est produite
fault-ours =
    Veuillez réessayer dans quelques minutes. Si le problème persiste, contactez l'assistance indiquée ci-dessous.
fault-fraud-title = Le contenu de ce courrier ne correspond pas à sa signature
fault-fraud =
    Le contenu chiffré diffère de ce que { $sender } a signé et ne peut donc pas être affiché. Veuillez demander des
    explications à { $sender }.
fault-fraud-proof-title = Conservez la preuve
fault-fraud-proof =
    Enregistrez les deux fichiers. Ils permettent à chacun de vérifier ce qu'a fait { $sender }, même sans cette page,
    avec le programme fairpost :
fault-back = Retour au courrier
fault-login-title = Cette connexion n'est plus valable
fault-login = Elle a expiré ou a déjà été utilisée. Veuillez recommencer à partir du lien de votre invitation.

## Notifications to the sender

outcome-sent = Envoyé
outcome-certificate = Attestation
outcome-posted = Preuve de dépôt
outcome-accepted = Accepté
outcome-refused = Refusé
outcome-expired = Non réclamé
outcome-withdrawn = Retiré
outcome-undeliverable = Non distribuable
outcome-delayed = Retardé
outcome-reply = Réponse automatique
outcome-lost = Données perdues
outcome-undecidable = À renvoyer
outcome-problem = Problème de distribution
notify-sent = Votre recommandé pour { $recipient } est scellé et en route.
notify-sent-until = Il peut être accepté jusqu'au { $until }. Nous vous informerons du résultat.
notify-accepted = { $recipient } a accepté votre recommandé : { $decided }.
notify-unrecorded =
    Nous n’avons aucune trace de cette réponse, signée avec une clé certifiée par notre service. Nous ne pouvons donc
    pas confirmer comment le destinataire a été identifié.
notify-refused = { $recipient } a refusé votre recommandé : { $decided }. Il ne peut plus être accepté.
notify-expired =
    Aucune acceptation de votre recommandé pour { $recipient } n'a été enregistrée à temps. Le délai a pris fin le
    { $until }. Vous pouvez le renvoyer.
notify-withdrawn = Votre recommandé pour { $recipient } a été retiré : { $decided }. Il ne peut plus être accepté.
notify-undeliverable =
    Votre recommandé pour { $recipient } n'a pas pu être distribué et a été retiré. Il ne peut plus être accepté.
notify-reason = Le serveur de messagerie a répondu : { $reason }
notify-check-address = Vérifiez l'adresse et renvoyez le courrier.
notify-certificate-accepted =
    La pièce jointe certificate.pdf l'atteste. Conservez-la. Elle contient votre courrier : quiconque
    possède le fichier peut le lire.
notify-certificate-expired =
    La pièce jointe certificate.pdf prouve qu'aucune acceptation n'a été enregistrée. Elle ne prouve ni le motif, ni
    l'envoi, ni l'arrivée.
notify-certificate = La pièce jointe certificate.pdf l'atteste.
notify-certificate-discloses =
    Le fichier contient votre courrier, et en prouve donc aussi le contenu. Conservez-le en lieu sûr : quiconque le
    détient peut lire le courrier, y compris le destinataire.
notify-certificate-without-mail =
    La pièce jointe certificate.pdf l'atteste. Elle ne contient pas votre courrier, car le fichier serait
    trop volumineux. Vous obtenez l'attestation complète auprès de { $domain } : demandez celle de l'échange
    { $exchange }.
notify-certificate-large =
    La pièce jointe certificate.pdf l'atteste. Elle énumère vos fichiers, mais le courrier est trop volumineux pour y
    être inclus. Pour en prouver le contenu, conservez certificate.pdf et le courrier chiffré, message.fairpost.
notify-sealed-kept =
    Veuillez télécharger le courrier chiffré ou nous le demander. Nous le supprimons { $days } jours après le
    { $until }.
notify-footer = Ceci est un message automatique. Merci de ne pas y répondre.
notify-subject = { $outcome } : { $subject }
notify-posting =
    Le PDF joint prouve à quelle date votre courrier signé pour { $recipient } existait, même si personne
    n'y répond. Son envoi relève de notre propre déclaration. Conservez le fichier.
notify-content-in-posting =
    Pour prouver le contenu, présentez-la avec le PDF ou le fichier .opening de notre première notification.
notify-certificate-later = L'attestation est retardée et suivra dans un autre message.
notify-posting-later = La preuve de dépôt est retardée et suivra dans un autre message.
notify-opening-inside =
    Ce fichier contient votre courrier et prouve donc aussi ce que vous avez écrit. Quiconque possède le fichier peut
    le lire.
notify-opening-file =
    La pièce jointe .opening contient votre courrier. Avec une attestation, elle prouve ce que vous avez écrit.
    Conservez-la.
notify-opening-only-copy = Nous n'en gardons aucune copie et ne pouvons pas le renvoyer.
notify-opening-refused =
    Le fichier qui prouve ce que vous avez écrit manque ici : le serveur de messagerie l'a refusé. Si le destinataire
    accepte, l'attestation prouvera tout de même le contenu.
notify-passphrase =
    { $recipient } a besoin de cette phrase secrète pour accepter. Transmettez-la par téléphone, par lettre ou en
    personne, pas par e-mail :
notify-name-dropped =
    Votre nom affiché ressemble à une autre adresse e-mail : le destinataire ne voit donc que votre adresse. Vous
    pouvez changer ce nom dans votre logiciel de messagerie.
notify-verify-button = Vérifier une attestation
notify-verify = Chacun peut vérifier la pièce jointe sur cette page :
delays-subject = invitations pas encore envoyées ({ $count })
delays-what =
    Après plus d'une heure, les invitations aux recommandés suivants n'ont pas quitté notre service. Nous continuons
    d'essayer. Si c'est urgent, joignez les destinataires autrement.
delays-more = Autres recommandés retardés : { $count }.
report-delayed =
    L'invitation à votre recommandé pour { $recipient } est retardée : elle n'est pas encore arrivée, et un serveur de
    messagerie continue d'essayer. Si c'est urgent, joignez le destinataire autrement.
report-failed-late =
    L'invitation à votre recommandé pour { $recipient } n'a pas pu être remise : un serveur de messagerie a signalé
    qu'elle n'est pas arrivée. Le courrier était déjà clos, et son attestation ne le mentionne pas.
report-branch-failed =
    Votre recommandé pour { $recipient } a été transféré à { $address }, où l'invitation n'a pas pu être remise. Si
    { $recipient } mène aussi à d'autres adresses, elle a pu y arriver.
report-auto-reply =
    L'invitation à votre recommandé pour { $recipient } a reçu une réponse, par exemple un message d'absence. Elle est
    jointe. Son origine n'a pas été vérifiée.
report-unknown =
    Un serveur de messagerie a envoyé, sur l'invitation à votre recommandé pour { $recipient }, un rapport que nous
    n'avons pas pu interpréter. L'invitation n'est peut-être pas arrivée. Le rapport est joint. Son origine n'a pas été
    vérifiée.
report-certificate-rejected =
    { $recipient } a tenté de répondre à votre recommandé, sans succès : un certificat dont il dépend a été révoqué ou
    n'est plus valable. Ce courrier va expirer. Veuillez le renvoyer.
report-still-open = Votre courrier reste ouvert et peut être accepté jusqu'au { $until }.
report-never-arrived = L'invitation n'est pas arrivée.
report-may-not-have-arrived = L'invitation n'est peut-être jamais arrivée.
report-could-not-answer =
    Le destinataire a tenté de répondre, sans succès : un certificat était révoqué ou n'était plus valable.
report-confirmer-failed =
    { $recipient } a tenté de répondre à votre recommandé, mais nous n'avons pas obtenu la confirmation du second
    prestataire. Si cela persiste, renvoyez-le sans confirmation.

## Delivery reports, obstacles and the timeline

invitation-link-only =
    Cette invitation ne comporte pas de pièce jointe. Vous pouvez télécharger le courrier chiffré sur la page avant de
    vous décider.
factor-sms-refused =
    Le service de SMS a refusé le message destiné à ce numéro. Veuillez demander à { $sender } de vérifier votre numéro.
factor-sms-unconfirmed =
    L’envoi du SMS n’a pas été confirmé. Si vous le recevez, saisissez le code. Sinon, veuillez demander un nouveau SMS.
confirm-too-many =
    { $provider } ne peut pas envoyer d’autre e-mail pour le moment. Veuillez utiliser le plus récent, ou réessayer dans
    une heure.
outcome-not-sent = Non envoyé
notify-advice-size =
    Le courrier est trop volumineux pour l’un des serveurs de messagerie. Veuillez répartir les pièces jointes sur
    plusieurs envois.
notify-advice-filter =
    Un filtre a refusé l’invitation. Demandez au destinataire d’autoriser vos messages et ceux de { $domain }, puis
    renvoyez le courrier.
notify-advice-full = La boîte du destinataire est pleine. Veuillez le contacter, ou renvoyer le courrier plus tard.
notify-advice-provider =
    Le problème vient de notre service, et non de l’adresse. Veuillez nous contacter avant de renvoyer le courrier.
notify-opening-kept = Nous en conservons une copie pour vous jusqu’au { $date }.
notify-letter-kept =
    Jusqu'au { $date }, vous pouvez lire le courrier sur le portail, le renvoyer et télécharger la preuve du contenu.
notify-opening-fetch =
    Le fichier .opening, qui prouve le contenu de votre courrier, n’a pas pu être joint. Veuillez le télécharger
    ou nous le demander, et le conserver.
notify-portal-button = Ouvrir dans le portail
notify-portal =
    Le portail affiche l’état et toutes les preuves. Tant que le courrier est en attente, vous pouvez y envoyer un
    rappel ou le retirer :
notify-portal-ended = Le portail affiche l'état et toutes les preuves :
notify-linked-file =
    Important : votre courrier renvoie à un fichier hébergé en ligne. Seul le lien est certifié, pas le fichier. Pour en
    prouver le contenu, envoyez-le en pièce jointe.
notify-empty-attachment = Important : ces pièces jointes de votre courrier sont vides (0 octet) : { $files }
notify-invalid-pdf =
    Important : ces pièces jointes sont présentées comme des PDF, mais ont un autre contenu. Elles risquent de ne pas
    s'ouvrir : { $files }
notify-encrypted-content =
    Important : votre courrier était déjà chiffré ou protégé. Seules les données chiffrées sont certifiées, pas leur
    contenu. Pour le prouver, envoyez le courrier sans cette protection.
notify-not-sent = Votre courrier recommandé à { $recipient } n’a pas été envoyé.
notify-needs-number =
    Il manque le numéro de mobile du destinataire. Renvoyez-le à ce seul destinataire en ajoutant à l’objet le numéro
    avec l’indicatif du pays, par exemple : [SMS +44 7700 900123]
notify-colleague =
    Votre service de messagerie ne signe pas les messages internes à votre organisation. Nous ne pouvons donc pas
    vérifier que celui-ci vient de vous. Un recommandé à un collègue ne peut pas être envoyé par cette voie.
notify-other-domain =
    L’adresse d’expédition n’est pas configurée pour les recommandés. Veuillez utiliser votre adresse habituelle, ou
    transférer ce message à votre administrateur.
notify-needs-setting =
    Il nécessite un réglage que votre messagerie ne propose pas. Veuillez transmettre ce message à votre administrateur.
notify-send-in-portal = Vous pouvez aussi envoyer le courrier depuis le portail, qui propose toutes les options :
notify-details = Détails : { $reason }
reason-no-connection = Pas de connexion au serveur de messagerie du prestataire
reason-waiting = L’invitation attend le serveur de messagerie du prestataire
reason-no-record = La réponse du serveur de messagerie à l’invitation n’a pas été enregistrée
reason-certificate = Un certificat était révoqué ou n’était plus valable
reason-no-cluster = Les serveurs qui certifient les remises étaient injoignables
reason-foreign-key = Le courrier est chiffré pour une clé que le prestataire ne détient pas
reason-internal-error = Une erreur technique s’est produite chez le prestataire
report-held =
    Un filtre signale qu’il retient l’invitation à votre courrier recommandé pour { $recipient }. Le destinataire ne l’a
    peut-être pas vue.
report-filtered =
    Un serveur de messagerie a refusé l’invitation à { $recipient }. Nous la renvoyons sous forme de lien, sans pièce
    jointe. Vous n’avez rien à faire.
report-provider-refused =
    L’invitation à { $recipient } n’est pas arrivée, car un serveur refuse les messages de notre service. Nous
    poursuivons les tentatives. En cas d’urgence, veuillez contacter le destinataire autrement.
report-reminder-failed = Un rappel ou une invitation ultérieure à { $recipient } n’a pas pu être remis.
report-notification-failed =
    Une notification précédente n’a pas pu vous être remise. Veuillez télécharger ses pièces jointes ou nous les
    demander en indiquant { $exchange }.
report-code-failed =
    Un code a été demandé pour répondre à votre courrier recommandé, mais il n’a pas pu être remis à { $recipient }.
    Sans code, le courrier ne peut pas être accepté.
report-sms-failed =
    { $recipient } a tenté de répondre à votre courrier recommandé, mais l’envoi du code par SMS a posé problème.
    Veuillez vérifier le numéro de mobile. S’il est incorrect, renvoyez le courrier.
report-login-failed =
    { $recipient } a tenté de répondre à votre courrier recommandé, mais la connexion requise a échoué.
report-answer-failed =
    { $recipient } a tenté de répondre à votre courrier recommandé, mais un incident technique nous a empêchés de
    confirmer la réponse.
report-outage-corrected =
    Nous avons rectifié notre déclaration antérieure sur une interruption pendant cette période : { $period }.
report-records-lost =
    Nos données sur cette période sont perdues. Nous ne pouvons donc pas dire si notre service est resté disponible :
    { $period }.
report-undecidable =
    Votre recommandé pour { $recipient } ne peut plus être accepté, car les serveurs qui certifient les distributions ne
    peuvent plus le traiter. Le destinataire n’y est pour rien. Veuillez le renvoyer, car nous ne le faisons pas à votre
    place. Nous ne pouvons pas prouver s’il avait déjà été accepté. Si une preuve est retrouvée, nous vous l’enverrons.
report-undecidable-save =
    Veuillez enregistrer votre message et ses pièces jointes. Nous ne conservons aucun contenu de ce courrier après le
    { $date }, et un certificat établi plus tard ne le contiendra pas.
report-was-undecidable = Pour des raisons techniques, nous ne recevions plus de réponse à ce courrier.
report-invitation-unconfirmed =
    À la suite d’une panne technique, nous ne pouvons pas dire si nous avons envoyé l’invitation de votre recommandé à
    { $recipient }. Le destinataire n’en a peut-être pas connaissance.
report-invitation-unconfirmed-advice =
    Nous ne renvoyons pas l’invitation de nous-mêmes. Si le recommandé est toujours nécessaire, envoyez un rappel, qui
    contient le lien, ou demandez-nous d’envoyer l’invitation. Sinon, retirez-le.
report-lost =
    À la suite d’une panne technique, nous avons perdu nos données sur votre recommandé pour { $recipient }. Son lien ne
    fonctionne plus, et vous ne recevrez plus de notification à son sujet. Le destinataire n’y est pour rien.
report-lost-certificate =
    Il était déjà clos. Veuillez conserver le certificat ci-joint, qui en indique le résultat.
report-lost-resend =
    Nous ne pouvons pas vous dire s’il a été accepté. Si vous n’avez pas encore son certificat de distribution, veuillez
    le renvoyer, car nous ne le faisons pas à votre place.
report-link-disabled =
    Nous avons désactivé le lien avec lequel { $recipient } répond à votre recommandé, qui ne peut donc plus être
    accepté sur nos pages. Nous n'envoyons plus de rappels. Veuillez contacter le destinataire par un autre moyen.
report-provider-withdrew =
    C'est nous, votre prestataire, qui avons demandé ce retrait. Veuillez nous contacter si vous ne vous y attendiez
    pas.
report-outage =
    Notre service a été interrompu pendant que votre courrier était en attente, ce qui a pu empêcher { $recipient } de
    répondre : { $period }.
report-invitation-late = Nous avons envoyé l'invitation à { $recipient } en retard, ce qui a réduit le délai de réponse.
report-page-failed =
    La page sur laquelle { $recipient } répond à votre courrier a été ouverte, mais a affiché une erreur technique.
report-mail-unavailable =
    En raison d'un incident de notre service, nous n'avons pas pu lire notre copie de votre recommandé. Sans elle,
    { $recipient } ne peut pas l'accepter sur nos pages. Par précaution, veuillez le renvoyer.
report-chose-to-accept =
    { $recipient } a choisi d'accepter votre courrier, mais cette réponse n'a pas été menée à terme.
report-chose-to-decline =
    { $recipient } a choisi de refuser votre courrier, mais cette réponse n'a pas été menée à terme.
report-confirmation-awaited =
    La réponse exigeait une confirmation par { $provider }, puis une dernière étape sur notre page.
report-display-failed =
    { $recipient } a accepté votre recommandé, mais un incident de notre service en a empêché l'affichage. Il n'a
    peut-être pas encore été lu.
report-notice-failed = Notre e-mail confirmant l'acceptation à { $recipient } n'a pas pu être remis.
report-new-certificate =
    Le fichier certificate.pdf ci-joint mentionne ce rapport. Veuillez le conserver avec le certificat précédent.
timeline-invited = Invitation envoyée
timeline-link-sent = Invitation envoyée sous forme de lien uniquement
timeline-server-accepted = Acceptée par le serveur du destinataire
timeline-relayed = Acceptée par le serveur suivant
timeline-delayed = Invitation retardée
timeline-held = Invitation retenue par un filtre
timeline-filtered = Invitation avec pièce jointe refusée
timeline-provider-refused = Un serveur a refusé les messages de notre service
timeline-bounced = Invitation non distribuable
timeline-forwarding-failed = Non distribuable à une adresse de transfert
timeline-replied = Réponse automatique reçue
timeline-unknown-report = Rapport de remise non interprétable reçu
timeline-reminded = Rappel envoyé
timeline-reminder-bounced = Rappel ou invitation ultérieure non distribuable
timeline-notification-bounced = Notification à l’expéditeur non distribuable
timeline-code-sent = Code envoyé par e-mail
timeline-code-failed = Le code n’a pas pu être remis
timeline-sms-sent = Code remis au service de SMS
timeline-sms-failed = Problème lors de l’envoi du SMS
timeline-login-failed = Échec de la connexion
timeline-confirmer-failed = Échec de la confirmation par le second prestataire
timeline-outage = Interruption du service
timeline-outage-corrected = Déclaration retirée : interruption du service
timeline-records-lost = Données du prestataire perdues
timeline-undecidable = Acceptation devenue impossible pour des raisons techniques
timeline-link-disabled = Lien du destinataire désactivé par le prestataire
timeline-provider-withdrew = Retrait demandé par le prestataire
timeline-erased = Contenu effacé par le prestataire
timeline-invitation-late = Invitation envoyée en retard, ce qui a réduit le délai de réponse
timeline-invitation-unsent = Invitation non envoyée avant la fin du délai
timeline-invitation-unconfirmed = Envoi de l'invitation non établi
timeline-page-failed = La page du destinataire a affiché une erreur technique
timeline-mail-unavailable = La copie du courrier chez le prestataire était absente ou endommagée
timeline-chose-to-accept = Le destinataire a choisi d'accepter
timeline-chose-to-decline = Le destinataire a choisi de refuser
timeline-confirmation-awaited = Réponse en attente de confirmation par un second prestataire
timeline-display-failed = Le courrier accepté n'a pas pu être affiché
timeline-displayed = Le courrier accepté a été affiché
timeline-notice-failed = L'avis d'acceptation n'a pas pu être remis au destinataire
timeline-withdrawal-notice-failed = L'avis de retrait n'a pas pu être remis au destinataire
timeline-answer-failed = La réponse n’a pas pu être enregistrée
timeline-authenticated = Destinataire authentifié
