### The delivery certificate, in French. Machine-written; no native speaker has read it.

certificate-title = Attestation d'un e-mail recommandé
certificate-issued-for = Émise par { $provider } pour { $customer }
certificate-recipient-copy = Exemplaire du destinataire
certificate-code-points =
    Les caractères absents des polices sont imprimés comme points de code Unicode, sous la forme [U+…].
certificate-continued = Comment vérifier ce document : voir la page suivante
certificate-page = Page { $page } sur { $pages }

## Outcomes: heading, sentence, and the label of the recorded time

certificate-posted-heading = Signé et horodaté
certificate-posted =
    Cet e-mail signé de { $from } à { $to } existait à la date ci-dessous. Cela ne prouve pas qu'il a été envoyé.
certificate-posted-time = Existait au plus tard le
certificate-released-heading = Remis
certificate-released =
    { $to } a accepté cet e-mail de { $from } avant l'échéance, selon un accusé de réception signé au nom du
    destinataire.
certificate-released-time = Accepté
certificate-refused-heading = Refusé
certificate-refused =
    { $to } a refusé cet e-mail de { $from }, selon un refus signé au nom du destinataire. Les serveurs ne le
    déverrouilleront pas.
certificate-refused-time = Refusé
certificate-expired-heading = Non accepté dans le délai
certificate-expired =
    Aucune acceptation de cet e-mail de { $from } à { $to } n'a été enregistrée avant l'échéance. Les serveurs ne le
    déverrouilleront pas.
certificate-expired-time = Expiré
certificate-withdrawn-heading = Retiré
certificate-withdrawn =
    Cet e-mail de { $from } à { $to } a été retiré avant d'être accepté. Les serveurs ne le déverrouilleront pas.
certificate-withdrawn-time = Retiré
certificate-undeliverable-heading = Retiré car non distribuable
certificate-undeliverable =
    Cet e-mail de { $from } à { $to } a été retiré. Le prestataire de l'expéditeur déclare qu'il n'a pas pu être
    distribué.
certificate-undeliverable-time = Retiré
certificate-lead-sender =
    Cela repose sur les serveurs de « { $cluster } » et sur « { $authority } », qui a identifié l'expéditeur.
certificate-lead-relies =
    Cela repose sur « { $authority } », qui a identifié le destinataire. Aucun second prestataire ne l'a confirmé.
certificate-lead-confirmed = Confirmé par « { $authority } », en tant que second prestataire.
certificate-discloses-heading = Ce fichier révèle le courrier
certificate-discloses = Quiconque le reçoit, y compris le destinataire, peut lire le courrier sans l'accepter.

## What the cluster proves

certificate-proved = Prouvé par les serveurs de certification
certificate-proof-details = Détails de la preuve
certificate-number = Numéro de l'envoi
certificate-from = De
certificate-to = À
certificate-deadline = Échéance
certificate-created = Scellé
certificate-created-value = { $time } (selon l'horloge de l'expéditeur)
certificate-recipient = Destinataire identifié par
certificate-sender = Expéditeur identifié par
certificate-certified = { $authority }, qui a certifié la clé de signature de { $address }
certificate-nobody = personne : cette preuve ne contient aucune signature du destinataire
certificate-decided-by = Décidé par
certificate-confirmed-by = Horodaté par
certificate-servers = { $names } : { $count } des { $members } serveurs de « { $cluster } »
certificate-exchange = Échange
certificate-cluster = Cluster
certificate-times-utc = Toutes les heures sont en UTC. L'heure locale peut en différer.
certificate-times-local = Fuseau horaire, sauf mention contraire : { $zone }.
certificate-relies = Les services d'identification (autorités de certification, AC) de cette preuve
certificate-ca-powers = Ce que peut cette AC
certificate-ca-as-sender = Son exploitant aurait pu signer au nom de l'expéditeur.
certificate-ca-as-recipient = Son exploitant aurait pu signer au nom du destinataire.
certificate-ca-states = Ce que déclare cette AC
certificate-ca-authenticated = Elle a authentifié le destinataire par { $method }.
certificate-ca-any = Elle peut certifier toute adresse.
certificate-ca-only = Elle ne peut certifier que { $domains }.
certificate-ca-only-more = Elle ne peut certifier que certains domaines : { $domain } et { $count } de plus.
certificate-ca-only-some = Elle ne peut certifier que certains domaines ({ $count } au total).
certificate-ca-fingerprint = Son empreinte
certificate-caution = Attention
certificate-ca-bypassed =
    Les serveurs connaissent un service d'identification propre à { $domain }, qui n'a pas été utilisé.
certificate-ca-same =
    Un seul service d'identification a identifié les deux parties. Son exploitant aurait pu produire cette preuve seul.
certificate-confirmer = Confirmé par
certificate-confirmer-value =
    { $authority }, qui déclare avoir vérifié la boîte du destinataire et reçu la même réponse le { $time }

## The content

certificate-content = L'e-mail signé par l'expéditeur
certificate-subject = Objet
certificate-message-id = Message-ID
certificate-attachment = Pièce jointe
certificate-attachment-value = { $name } ({ $bytes } octets)
certificate-unnamed = sans nom
certificate-attachments = Pièces jointes
certificate-no-attachments = aucune
certificate-unlisted-attachments = non énumérées, car le message a trop de parties ou les imbrique trop profondément
certificate-more-attachments = { $count } autres, non énumérées ici

## The provider's word

certificate-stated = Déclaré par le prestataire, non prouvé par les serveurs
certificate-stated-subject = (selon l'expéditeur ; non prouvé) { $subject }
certificate-event-proved = { $event } (prouvé ci-dessus)
certificate-event-submitted = Reçu de l'expéditeur
certificate-event-invitation-sent = Invitation remise au serveur de messagerie
certificate-event-link-sent = Invitation envoyée sous forme de lien uniquement, sans le courrier scellé
certificate-event-server-accepted = Invitation acceptée par le serveur de messagerie du destinataire
certificate-event-invitation-relayed = Invitation acceptée par le serveur suivant (pas forcément celui du destinataire)
certificate-event-invitation-filtered = Invitation avec pièce jointe refusée
certificate-event-provider-refused = Un serveur a refusé les messages du prestataire
certificate-event-invitation-held = Invitation signalée comme retenue par un filtre
certificate-event-forwarding-failed = Invitation rejetée à une adresse de transfert
certificate-event-reminder-bounced = Rappel ou invitation ultérieure en échec
certificate-event-reply-received = Réponse à l’invitation reçue (auteur non vérifié)
certificate-event-report-received = Rapport de remise non interprétable reçu
certificate-event-code-failed = Le code n’a pas pu être remis par e-mail
certificate-event-sms-failed = Problème lors de l’envoi du code par SMS
certificate-event-login-failed = Échec de la connexion requise
certificate-event-confirmer-failed = Échec de la confirmation par le second prestataire
certificate-event-answer-failed = La réponse du destinataire n’a pas pu être enregistrée
certificate-event-outage = Interruption du service
certificate-event-outage-corrected = Déclaration retirée : interruption du service
certificate-event-records-lost = Données du prestataire perdues
certificate-event-undecidable = Acceptation devenue impossible pour des raisons techniques
certificate-event-link-disabled = Lien du destinataire désactivé par le prestataire
certificate-event-provider-withdrew = Retrait demandé par le prestataire
certificate-event-content-erased = Contenu effacé par le prestataire
certificate-event-invitation-late = Invitation envoyée en retard, ce qui a réduit le délai de réponse
certificate-event-invitation-unsent = Invitation non envoyée avant la fin du délai
certificate-event-invitation-unconfirmed = Envoi de l'invitation non établi
certificate-event-page-failed = La page du destinataire a affiché une erreur technique
certificate-event-mail-unavailable = La copie du courrier chez le prestataire était absente ou endommagée
certificate-event-chose-to-accept = Le destinataire a choisi d'accepter
certificate-event-chose-to-decline = Le destinataire a choisi de refuser
certificate-event-confirmation-awaited = Réponse en attente de confirmation par un second prestataire
certificate-event-display-failed = Le courrier accepté n'a pas pu être affiché
certificate-event-displayed = Le courrier accepté a été affiché
certificate-event-notice-failed = L'avis d'acceptation n'a pas pu être remis au destinataire
certificate-event-until = { $event } jusqu'au { $until }
certificate-timeline = Chronologie
certificate-see-details = Voir la chronologie à la fin
certificate-obstacle-outage = Selon le prestataire, son service a été interrompu du { $from } au { $until }.
certificate-obstacle-outages = Ce ne fut pas la seule interruption.
certificate-obstacle-outage-corrected = Le prestataire a rectifié une déclaration antérieure sur une interruption.
certificate-obstacle-records-lost = Selon le prestataire, ses données sur une partie de cette période sont perdues.
certificate-obstacle-undecidable =
    Selon le prestataire, il a cessé de recevoir les réponses pour des raisons techniques.
certificate-obstacle-link-disabled =
    Selon le prestataire, il a désactivé le lien du destinataire avant l'échéance, ce qui a pu empêcher une réponse.
certificate-obstacle-provider-withdrew = Selon le prestataire, il a lui-même demandé le retrait.
certificate-obstacle-late =
    Selon le prestataire, l'invitation a été envoyée en retard, ce qui a réduit le délai de réponse.
certificate-obstacle-unsent = Selon le prestataire, l'invitation n'a pas pu être envoyée avant la fin du délai.
certificate-obstacle-unconfirmed =
    Selon le prestataire, il ignore s'il a envoyé l'invitation. Le destinataire n'a donc peut-être jamais eu
    connaissance de ce courrier.
certificate-obstacle-delayed =
    Selon le prestataire, l'invitation a été retardée, et aucune remise n'a été signalée à temps. Le destinataire n'a
    peut-être pas eu connaissance de cet e-mail.
certificate-obstacle-bounced =
    Selon le prestataire, l'invitation est revenue comme non distribuable. Le destinataire n'a peut-être pas eu
    connaissance de cet e-mail.
certificate-obstacle-blocked =
    Selon le prestataire, un serveur de messagerie a refusé ou retenu l'invitation. Le destinataire n'a peut-être pas eu
    connaissance de cet e-mail.
certificate-obstacle-mail =
    Selon le prestataire, sa copie du courrier était absente ou endommagée, ce qui a pu empêcher une réponse.
certificate-obstacle-accept =
    Selon le prestataire, le destinataire a choisi d'accepter, mais cette réponse n'a pas été menée à terme.
certificate-obstacle-decline =
    Selon le prestataire, le destinataire a choisi de refuser, mais cette réponse n'a pas été menée à terme.
certificate-obstacle-unrecorded =
    Selon le prestataire, il n'a aucune trace de cette réponse, signée avec une clé certifiée par l'une de ses propres
    AC.
certificate-obstacle-display =
    Selon le prestataire, un incident technique a empêché l'affichage du courrier accepté. Voir ses déclarations.
certificate-obstacle =
    Selon le prestataire, une tentative de réponse a rencontré un obstacle technique. Voir ses déclarations.
certificate-event-invitation-bounced = Invitation rejetée
certificate-event-invitation-delayed = Invitation retardée
certificate-event-authenticated = Destinataire authentifié
certificate-event-reminder-sent = Rappel envoyé
certificate-event-code-sent = Code envoyé par e-mail
certificate-event-sms-code-sent = Code remis au service de SMS
certificate-more-events = { $count } autres événements ne figurent pas ici
certificate-authenticated = Destinataire authentifié par
certificate-method-email-code = le lien de l'invitation et un code envoyé à la même boîte
certificate-method-passphrase = l'accès à la boîte et une phrase secrète de l'expéditeur
certificate-method-sms-code = l'accès à la boîte et un code envoyé par SMS
certificate-method-openid-connect = l'accès à la boîte et une connexion OpenID Connect
certificate-method-program = une clé d'API (un programme a répondu, et non une personne)
certificate-verified-name = Nom vérifié
certificate-reference = Référence de l'expéditeur
certificate-content-proof = Preuve du contenu
certificate-content-in-opening =
    Absente de ce fichier. Il faut aussi le fichier .opening de l'expéditeur, ou une attestation qui contient le
    courrier.
certificate-content-in-sealed-mail =
    Trop volumineuse pour ce fichier. Il faut aussi l'e-mail chiffré (le fichier .fairpost).
certificate-letter-digest = SHA-256 du courrier
certificate-sender-key = Clé de l'expéditeur
certificate-recipient-key = Clé du destinataire
certificate-key-held = détenue par le prestataire
certificate-operators = Serveurs exploités par
certificate-operators-unnamed = non indiqué : demandez au prestataire
certificate-published = ID du cluster publié sur

## Limits

certificate-not-proved = Ce qu'elle ne prouve pas
certificate-not-read = que quelqu'un a lu l'e-mail ou en approuve le contenu
certificate-not-known = que le destinataire en connaissait le contenu
certificate-not-who = quelle personne a répondu, ni qui détenait la clé de signature : seule une adresse est certifiée
certificate-not-confirmer = que le certificat du prestataire qui confirme n'était pas révoqué
certificate-not-owners = que les serveurs et les services d'identification ont des propriétaires distincts
certificate-not-silence =
    pourquoi aucune réponse n'a été enregistrée, ni que le destinataire a toujours pu joindre le service
certificate-not-sent = que l'e-mail a été envoyé ou qu'il est arrivé
certificate-not-arrived = que l'e-mail est arrivé dans la boîte du destinataire
certificate-not-why = qui a retiré l'e-mail et pourquoi : c'est une déclaration du prestataire
certificate-not-opened =
    que l'e-mail scellé aurait révélé ce contenu : il est seulement prouvé que l'expéditeur l'a signé

## Embedded files

certificate-inside = Ce qu'elle contient
certificate-attached = Joints à ce fichier : { $files }.
certificate-file-proof = la preuve
certificate-file-posting = la preuve de dépôt
certificate-file-mail = l'e-mail scellé
certificate-file-opening = l'e-mail avec l'ouverture de son engagement
certificate-mail-absent = L'e-mail n'y figure pas.
certificate-mail-readable = Quiconque détient ce fichier peut lire l'e-mail.
certificate-mail-shown = La page de vérification affiche et imprime le texte de l'e-mail.
certificate-mail-locked = Ce fichier n'ouvre pas l'e-mail.

## Verification

certificate-check = Comment la vérifier
certificate-unsealed =
    Cette page n'est qu'un résumé, que n'importe qui pourrait imprimer. Seule compte la preuve contenue dans ce fichier.
certificate-sealed =
    Ce fichier a été émis avec un cachet électronique, qu'affichent les lecteurs PDF. S'il manque ou est rompu,
    n'importe qui a pu modifier ces pages. La preuve n'en dépend pas. Une impression ne contient ni l'un ni l'autre.
certificate-check-page = Déposez ce fichier sur la page de vérification Fairpost, qui ne téléverse rien :
certificate-check-command =
    Chacun peut vérifier la preuve hors ligne, avec la page de vérification Fairpost (verify.html) ou le logiciel libre
    fairpost :
certificate-check-trust =
    Le fichier cluster.trust désigne les serveurs. Obtenez-le de leurs exploitants ou d'un tiers de confiance, et non de
    la personne qui vous a remis cette attestation.
certificate-help = Assistance

## Dates. The lists begin with Monday and January

certificate-moment = { $weekday } { $day } { $month } { $year }, { $time } { $zone }
certificate-day = { $day } { $month } { $year }
certificate-clock = { $time } { $zone }
certificate-weekdays = lundi mardi mercredi jeudi vendredi samedi dimanche
certificate-months = janvier février mars avril mai juin juillet août septembre octobre novembre décembre
