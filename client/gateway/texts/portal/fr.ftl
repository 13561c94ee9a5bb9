## Copies of the outcome, and the notice of a withdrawal

inform-copy-subject = { $outcome } : courrier recommandé à { $recipient }
inform-copy =
    { $sender } nous a demandé de vous informer de l'issue de ce courrier recommandé. Aucune action n'est requise.
inform-copy-whole = L'attestation est jointe. Elle est confidentielle : elle peut révéler le contenu du courrier.
inform-copy-without-content = L'attestation est jointe, sans le contenu du courrier.
inform-withdrawn-subject = Retiré : courrier recommandé de { $sender }
inform-withdrawn =
    { $sender } a retiré le courrier recommandé du { $sent }. Il ne peut plus être ouvert. Aucune action n'est requise.
inform-withdrawn-reason = Motif indiqué par l'expéditeur
inform-readable-until = Le courrier est disponible ici jusqu'au { $time }. Veuillez l'enregistrer avant cette date.

## The portal: signing in

portal-sign-in = Se connecter
portal-sign-in-intro = Envoyez des recommandés, suivez leur distribution et téléchargez les preuves.
portal-sign-in-tab = Se connecter (nouvel onglet)
portal-sign-out = Se déconnecter
portal-address = Adresse e-mail professionnelle
portal-continue = Continuer
portal-use-code = Recevoir un code
portal-no-account = Cette adresse ne permet pas de se connecter. Vérifiez-la ou contactez votre administrateur.
portal-no-code =
    Votre organisation n'autorise pas les codes. Choisissez « Continuer » pour utiliser votre compte professionnel.
portal-code-title = Consultez votre messagerie
portal-code-sent = Saisissez le code envoyé à { $address }. Il est valable 15 minutes.
portal-code = Code (neuf chiffres)
portal-code-wrong = Ce code est incorrect ou a expiré.
portal-code-paused = Trop de tentatives. Veuillez réessayer après { $time }.
portal-code-subject = Votre code de connexion au courrier recommandé
portal-code-warning =
    Le code est valable 15 minutes. Saisissez-le uniquement sur { $url } et ne le communiquez pas. Si vous ne l'avez pas
    demandé, ignorez ce message.
portal-login-invalid = La connexion a été annulée ou a expiré. Veuillez réessayer.
portal-login-refused = Ce compte n'a pas accès. Utilisez votre compte professionnel ou contactez votre administrateur.
portal-login-unavailable = La connexion avec votre compte professionnel est indisponible. Veuillez réessayer plus tard.
portal-login-other-account =
    Votre compte ou votre adresse a changé depuis la dernière connexion. Contactez notre assistance.
portal-expired-title = Veuillez vous reconnecter
portal-expired =
    Votre session a pris fin. Vos saisies sont conservées sur cette page : laissez-la ouverte, connectez-vous, puis
    continuez ici.
portal-attach-again = Vous devrez joindre à nouveau les fichiers que vous venez de choisir.
portal-signed-in-title = Connexion réussie
portal-signed-in = Fermez cet onglet et continuez dans le précédent.

## The portal: writing a mail

portal-new = Nouveau recommandé
portal-new-short = Rédiger
portal-name = Nom de l'expéditeur
portal-name-hint = Si le champ reste vide : { $name }
portal-to-hint =
    Vous pouvez coller une liste depuis Outlook. Chaque destinataire reçoit son propre courrier et ne voit pas les
    autres.
portal-subject = Objet
portal-text = Message
portal-text-hint = Le destinataire ne voit l'objet, le message et les pièces jointes qu'après acceptation.
portal-options = Options de distribution
portal-last-day = Dernier jour pour accepter
portal-last-day-hint = Par défaut : jour { $days } après l'envoi.
portal-reminders = Rappels
portal-reminders-hint = Jours après l'envoi, par exemple : 1, 2
portal-factor = Vérification d'identité supplémentaire
portal-factor-hint = Exigée en plus de l'accès à la boîte aux lettres.
portal-factor-sms = Code par SMS
portal-none = Aucune
portal-choose = Veuillez choisir
portal-passphrase-hint = Laissez vide pour en générer une. Transmettez-la par téléphone ou par lettre.
portal-phone = Numéro de mobile du destinataire
portal-confirmer = Confirmation par un second prestataire
portal-waive = Destinataires ayant leur propre compte
portal-waive-card = Distribuer sur notre page web
portal-waive-factor = Distribuer sur leur compte
portal-waive-hint =
    La distribution sur leur compte utilise leur propre clé de chiffrement, sans vérification supplémentaire ni
    confirmation du second prestataire.
portal-language = Langue de l'invitation et de l'attestation
portal-reference = Référence
portal-reference-hint = Pour vos dossiers. Le destinataire ne la voit pas.
portal-copy = Copie du résultat à
portal-copy-hint = Ces personnes n'ont rien à accepter et ne voient le contenu que si le destinataire a accepté.
portal-files-hint = Choisissez des fichiers ou déposez-les ici. Jusqu'à { $size } au total.
portal-remove = Retirer
portal-cancel = Annuler
portal-review = Vérifier et envoyer
portal-save = Enregistrer le brouillon
portal-saved = Brouillon enregistré
portal-drafts = Brouillons
portal-no-drafts = Vous n'avez aucun brouillon
portal-drafts-kept =
    Vos brouillons ne sont visibles que par vous. Ils sont supprimés 30 jours après la dernière modification.
portal-discard = Supprimer
portal-discard-title = Supprimer ce brouillon ?
portal-discard-meaning = Son texte et ses fichiers seront supprimés. Cette action est irréversible.
portal-your-letter = Votre courrier, que le destinataire voit après acceptation
portal-your-invitation = Le destinataire reçoit d'abord cette invitation
portal-replaces = Ce courrier remplace celui à { $recipient }
portal-replaces-hint =
    L'original est alors marqué comme traité et exclu des courriers à envoyer par la poste. Laissez la case vide si vous
    écrivez à quelqu'un d'autre.
portal-replace-question =
    Le courrier à { $recipient } que vous avez copié peut encore être accepté et lu. Que doit-il devenir ?
portal-replace-withdraw = Le retirer : ce courrier le remplace
portal-replace-keep = Le laisser ouvert, bien que ce courrier le remplace
portal-replace-separate = Le laisser ouvert : ceci est un courrier distinct
portal-copied-accepted =
    { $recipient } a accepté le courrier que vous avez copié et peut le lire. Il ne peut plus être retiré.
portal-not-sent-yet = Rien n'a encore été envoyé. Vérifiez les détails ci-dessous, puis envoyez à nouveau.
portal-send = Envoyer le recommandé
portal-edit = Modifier
portal-sending =
    Votre courrier est en cours de chiffrement. Les gros fichiers peuvent prendre quelques minutes. Cette page affichera
    le résultat.

## The portal: problems with a mail

portal-no-recipient = Indiquez au moins un destinataire.
portal-bad-address =
    « { $entry } » n'est pas une adresse e-mail valide. Avec un nom, écrivez : Paul Martin <paul@example.net>
portal-rows-without-address = Complétez ou supprimez les lignes sans adresse e-mail : { $rows }.
portal-possible-heading = La première ligne est peut-être un en-tête.
portal-quoted = « { $text } »
portal-too-many-addresses = Indiquez au plus { $limit } adresses.
portal-copy-is-recipient = Un destinataire ne peut pas aussi recevoir une copie du résultat.
portal-bad-sender = Vous n'avez pas l'autorisation d'envoyer depuis cette adresse.
portal-no-subject = Indiquez un objet.
portal-no-content = Rédigez un message ou joignez un fichier.
portal-too-long = Utilisez au plus { $limit } caractères.
portal-bad-date = Indiquez une date valide.
portal-bad-last-day = Choisissez un dernier jour dans les { $limit } prochains jours.
portal-bad-reminders = Indiquez jusqu'à cinq rappels en nombre de jours, tous avant l'échéance.
portal-bad-passphrase = La phrase secrète doit compter de 6 à 200 caractères, hors espaces et tirets.
portal-bad-sms-tag =
    { $tag } dans l’objet demande un code par SMS qui ne peut pas être envoyé ainsi. Veuillez corriger ou supprimer
    cette mention.
portal-bad-phone = Indiquez le mobile du destinataire avec l'indicatif du pays, par exemple +41 79 123 45 67.
portal-sms-one-recipient = Un courrier avec code par SMS ne peut avoir qu'un destinataire.
portal-bad-confirmer =
    Ce prestataire ne peut pas confirmer un courrier à { $recipient }. Choisissez-en un autre, ou aucun.
portal-has-account =
    { $recipient } a un compte de courrier recommandé, où les vérifications supplémentaires ne s'appliquent pas.
    Choisissez le mode de distribution.
portal-too-large-for-account =
    Les fichiers sont trop volumineux pour le compte de { $recipient }. Distribuez sur notre page web ou envoyez des
    fichiers plus petits.
portal-files-too-large =
    Les pièces jointes d'un courrier ne peuvent dépasser { $size }. Répartissez-les sur plusieurs courriers.
portal-files-too-many = Un courrier peut contenir au plus { $limit } fichiers. Regroupez-les dans un ZIP.
portal-file-empty = { $name } est vide. Ce fichier et les suivants n'ont pas été joints.
portal-file-twice = Un fichier nommé { $name } est déjà joint. Le nouveau et les suivants n'ont pas été ajoutés.
portal-file-lost = Une pièce jointe n'est plus disponible. Retirez les fichiers et joignez-les à nouveau.
portal-daily-limit =
    Votre organisation a atteint sa limite quotidienne pour ce type de courrier. Réessayez demain ou contactez notre
    assistance.
portal-quota =
    Votre organisation n'a plus assez d'espace pour ce courrier. Envoyez des fichiers plus petits ou contactez notre
    assistance.
portal-upload-failed = Le transfert n'a pas abouti. Veuillez sélectionner à nouveau le fichier.
portal-upload-omit = Continuer sans ces fichiers
portal-upload-folder = Un dossier ne peut pas être ajouté. Ouvrez le dossier et sélectionnez ses fichiers.
portal-offline = Le brouillon n'a pas pu être enregistré. Laissez cette page ouverte et réessayez.
portal-too-many-drafts = Vous avez déjà { $limit } brouillons. Supprimez-en un dans un autre onglet, puis réessayez.
portal-already-sent = Ce brouillon a déjà été envoyé et ne peut plus être modifié.
portal-changed = Le brouillon a changé depuis votre vérification et n'a pas été envoyé. Veuillez le vérifier à nouveau.
portal-conflict = Ce brouillon a été modifié dans une autre fenêtre. Vos saisies ici n'ont donc pas été enregistrées.
portal-conflict-show = Afficher la version enregistrée (nouvel onglet)
portal-conflict-replace = La remplacer par cette version
portal-draft-deleted = Ce brouillon a été supprimé avec ses fichiers. Vos saisies ici n'ont donc pas été enregistrées.
portal-draft-restore = Garder mes saisies comme nouveau brouillon
portal-outdated = Votre page n'était plus à jour, rien n'a donc été modifié. Veuillez vérifier l'état actuel.
portal-doubt-deadline = Le destinataire a moins d'un jour pour accepter : jusqu'au { $time }.
portal-doubt-name =
    Le nom de l'expéditeur ressemble à une autre adresse e-mail et ne figurera donc pas dans l'invitation.
portal-doubt-words = Veuillez vérifier les adresses. Ceci ne compte pas comme un destinataire distinct : { $words }
portal-doubt-copied =
    Ce brouillon a été copié d'un courrier à { $recipient }, avec ses pièces jointes. Vérifiez que tous les
    destinataires peuvent les lire.
portal-doubt-personal =
    Ce brouillon a été copié d'un courrier à { $recipient } et part maintenant à une autre adresse. Vérifiez ce qu'il en
    contient encore :
portal-doubt-file = Plusieurs pièces jointes portent le nom { $name }.
portal-doubt-bounced = Le dernier courrier à { $recipient } n'a pas pu être distribué. Veuillez vérifier l'adresse.
portal-doubt-unchecked = { $recipient } peut accepter sans la vérification ni la confirmation supplémentaires.
portal-doubt-columns =
    Plusieurs colonnes de votre liste contiennent des adresses, et chaque adresse recevra le courrier. Nombre de
    destinataires : { $count }.
portal-doubt-domain = Veuillez vérifier { $address }. Vouliez-vous dire { $domain } ?
portal-doubt-colleague =
    Vous écrivez à votre propre organisation. Elle peut lire et retirer ce courrier sans l'accepter. Si cela importe,
    envoyez-le depuis une adresse extérieure.
portal-doubt-second = Un courrier avec cet objet est déjà en route vers { $recipient }, ou a été accepté.
portal-doubt-open-link = Afficher ce courrier
portal-interrupted =
    L'envoi a été interrompu. Renvoyez le brouillon sans le modifier : personne ne le recevra deux fois.
portal-partly-sent = Déjà envoyé à { $recipients }. Ces destinataires ne le recevront pas une seconde fois.
portal-malware =
    Notre antivirus a trouvé { $reason } dans ce courrier, qui n'a donc pas été envoyé. Supprimez le fichier infecté et
    faites vérifier votre ordinateur. Si vous pensez à une erreur, contactez notre assistance.
portal-too-large-to-scan =
    Un fichier est trop volumineux pour notre antivirus. Envoyez des fichiers plus petits, en plusieurs courriers.
portal-refused = Le courrier ne peut pas être envoyé. Transmettez ce message à notre assistance : { $reason }

## The portal: sent mail

portal-sent-mail = Envois
portal-export = Exporter en CSV
portal-csv-separator = ;
portal-zip = Attestations (ZIP)
portal-zip-remark = Remarque
portal-zip-open = Pas encore d'issue
portal-zip-missing = Attestation manquante
portal-zip-folder = confidentiel-contenu-des-courriers
portal-zip-content = Preuve du contenu : { $name }
portal-zip-content-missing = Preuve de dépôt ou du contenu manquante
portal-zip-content-gone =
    Nos fichiers ne prouvent plus le contenu. Utilisez ceux que vous avez enregistrés ou reçus par e-mail.
portal-zip-no-posting = Ce courrier n'a pas de preuve de dépôt
portal-zip-incomplete =
    Pièces manquantes : { $count }. Elles sont signalées dans index.csv. Réessayez plus tard ou contactez notre
    assistance.
portal-whole-firm = Toute l'organisation
portal-sender = Expéditeur
portal-bad-colleague = Indiquez une adresse complète de votre organisation.
portal-attention = À traiter
portal-show-all = Tout afficher
portal-recipient = Destinataire
portal-reference-or-number = Référence ou nº
portal-since = Du
portal-until = Au
portal-status = Statut
portal-all = Tous
portal-search = Rechercher
portal-reset = Réinitialiser
portal-newest = Plus récents
portal-older = Plus anciens
portal-no-mails = Aucun recommandé pour l'instant
portal-no-mails-hint = Tous vos envois apparaissent ici avec leur statut et leurs preuves.
portal-no-match = Aucun courrier ne correspond
portal-no-match-hint =
    Saisissez des mots entiers de la référence, dans l'ordre, ou les 16 caractères du numéro de l'envoi.
portal-no-match-recipient = Saisissez des mots entiers du nom, l'adresse complète ou une partie de l'adresse avant le @.
portal-no-match-subject = La recherche ne porte ni sur l'objet ni sur le message.
portal-status-sealed = Envoi en cours
portal-status-sent = En attente d'acceptation
portal-status-problem = Distribution à vérifier
portal-status-withdrawing = Retrait en cours
portal-ends = Échéance { $remaining }
portal-decided = Date du résultat
portal-recipient-name = Nom du destinataire
portal-day-sent = Jour d'envoi
portal-day-decided = Jour du résultat

## The portal: one mail

portal-details = Détails
portal-deadline = Échéance
portal-sent-by = Envoyé par
portal-timeline = Historique
portal-submitted = Déposé et chiffré
portal-reminded-by = Rappel demandé par { $user }
portal-resent-by = Nouvelle invitation demandée par { $user }
portal-withdrawn-by = Retrait demandé par { $user }
portal-dismissed-by = Marqué comme traité par { $user }
portal-erased-user = un utilisateur supprimé
portal-letter = Lire le courrier
portal-letter-download = Télécharger (.eml)
portal-letter-simplified = Cette page n'affiche que le texte brut. Téléchargez le courrier pour voir l'original complet.
portal-back = Retour
portal-again = Renvoyer
portal-sent-again = Renvoyé à { $recipient }, numéro de l'envoi { $number } ({ $status })
portal-replacement-of = Remplace le courrier à { $recipient }, numéro d'envoi { $number } ({ $status })
portal-again-simplified = L'original a été repris en texte brut. Veuillez vérifier que le message est complet.
portal-again-options =
    Certaines options n'ont pas été reprises, comme une adresse de réponse ou des rappels après le nouveau délai.
portal-again-check =
    L'original exigeait une vérification d'identité ou une confirmation qui n'a pas pu être reprise. Veuillez vérifier
    les options.
portal-attention-open =
    Un signalement concerne cette distribution : voir l'historique. En cas d'urgence, contactez le destinataire
    autrement.
portal-attention-ended = Ce courrier n'a pas été accepté. Au besoin, renvoyez-le ou utilisez un autre moyen.
portal-undelivered = L'invitation n'a pas pu être remise à { $recipient }.
portal-letter-gone = Nous ne conservons plus ce courrier. Au besoin, rédigez-en un nouveau ou utilisez un autre moyen.
portal-attention-replaced = Ce courrier n'a pas été accepté, mais il a déjà été renvoyé.
portal-replaced-open =
    Ce courrier a été remplacé, mais { $recipient } peut encore l'accepter et le lire. Pour l'éviter, retirez-le.
portal-replaced-accepted =
    { $recipient } a accepté le courrier que vous avez remplacé et peut le lire. Il ne peut plus être retiré.
portal-dismiss = Marquer comme traité
portal-evidence = Preuves
portal-evidence-later = L'attestation de distribution sera disponible ici dès que l'issue sera connue.
portal-archived = Le contenu de ce courrier a été supprimé. Seules les preuves sont conservées.
portal-archived-title = Courrier archivé
portal-evidence-certificate = Attestation de distribution (PDF)
portal-evidence-certificate-hint = Prouve l'issue et sa date. Conservez-la dans vos dossiers.
portal-evidence-letter-hint =
    Prouve l'issue et le contenu. Conservez-la dans vos dossiers. Quiconque détient ce fichier peut lire le courrier.
portal-evidence-certificate-without-content = Attestation sans le courrier (PDF)
portal-evidence-certificate-without-content-hint = Ne prouve que l'issue et sa date. À utiliser pour la transmettre.
portal-evidence-posting-certificate = Preuve de dépôt (PDF)
portal-evidence-posting-certificate-hint =
    Prouve à quelle date votre courrier signé existait déjà, sans en montrer le contenu. Vous pouvez la transmettre.
portal-evidence-posting-certificate-with-letter = Preuve de dépôt avec le courrier (PDF)
portal-evidence-posting-certificate-with-letter-hint =
    Prouve aussi le contenu. Conservez-la dans vos dossiers. Quiconque détient ce fichier peut lire le courrier.
portal-evidence-translated = Télécharger dans votre langue ({ $language })
portal-evidence-untranslatable =
    Nous ne pouvons plus établir cette attestation dans une autre langue. Veuillez télécharger l'original sur la page du
    courrier.
portal-evidence-opening = Preuve du contenu
portal-kept-unanswered = { $time } (cette date change en cas de résultat avant l'échéance)
portal-content-until = Contenu conservé jusqu'au
portal-evidence-until = Preuves conservées jusqu'au
portal-opening-deleted =
    Notre copie du courrier a été supprimée. Pour en prouver le contenu, utilisez les fichiers enregistrés ou reçus par
    e-mail.
portal-technical = Fichiers techniques
portal-evidence-sealed = Courrier chiffré
portal-keep-sealed =
    Ce courrier est trop volumineux pour figurer dans l'attestation. Pour prouver son contenu, enregistrez aussi ce
    fichier :
portal-evidence-proof = Enregistrement de l'issue
portal-evidence-posting = Enregistrement du dépôt
portal-remind = Envoyer un rappel
portal-withdraw = Retirer
portal-withdraw-title = Retirer ce courrier ?
portal-withdraw-meaning =
    Sauf si le destinataire l'a déjà accepté, le courrier ne pourra plus être ouvert. Cette action est irréversible.
portal-withdraw-notify = Prévenir le destinataire
portal-reason = Motif (facultatif)
portal-reason-hint = L'avis est un e-mail ordinaire, non chiffré.
portal-withdrawing = Le retrait est en cours d'enregistrement.
portal-notice-failed =
    Le courrier est retiré, mais l'avis n'a pas atteint le destinataire. Au besoin, prévenez-le autrement.
portal-done-sent = Votre recommandé est en route.
portal-done-reminded = Le rappel est en route.
portal-reminder-limit =
    Le dernier rappel a été envoyé le { $time }. La limite est d'un par heure et de dix par courrier.
portal-too-late = Ce n'était plus possible, car le courrier n'est plus en attente.

## The portal: error pages

portal-error-title = Votre demande n'a pas abouti
portal-not-found = Cette page ou ce fichier n'existe pas, a été supprimé ou appartient à un autre compte.
portal-not-ready = Le document n'est pas encore prêt. Veuillez réessayer dans quelques minutes.
portal-bad-form = Le formulaire était incomplet ou invalide. Revenez en arrière et réessayez.
portal-form-too-large = Le texte dépasse la limite de 2 Mo. Joignez-le sous forme de fichier.
portal-cross-site = La demande provenait d'un autre site et a été ignorée.
portal-unavailable = Le service est momentanément indisponible. Veuillez réessayer dans quelques minutes.
