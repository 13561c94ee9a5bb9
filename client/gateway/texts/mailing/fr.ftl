## Mailings: the draft

mailing-list = Publipostages
mailing-new = Nouveau publipostage
mailing-draft = Publipostage
mailing-none = Aucun publipostage pour l'instant
mailing-none-hint =
    Collez un tableau de destinataires et ajoutez un fichier pour chacun. Chaque ligne part comme un recommandé
    distinct.
mailing-text-hint =
    Tous reçoivent le même objet et le même message, visibles seulement après acceptation. Aucune donnée du tableau n'y
    est insérée.
mailing-recipients = Destinataires et leurs fichiers
mailing-table = Tableau des destinataires
mailing-table-hint =
    Collez depuis votre tableur, une ligne par courrier : adresse e-mail, nom, référence et nom du fichier, dans
    n'importe quel ordre. Vous vérifierez les colonnes à l'étape suivante.
mailing-table-upload = Ou chargez le tableau depuis un fichier : .xlsx, .ods, CSV ou TSV
mailing-table-load = Charger
mailing-table-loaded =
    Un fichier CSV ou TSV contient aussi les lignes filtrées ou masquées dans votre tableur. Vérifiez que chaque ligne
    doit recevoir un courrier, ou chargez le classeur lui-même.
mailing-table-guessed =
    Si les accents s'affichent mal, chargez le classeur lui-même ou enregistrez le fichier au format « CSV UTF-8 ».
mailing-table-unreadable =
    Ce fichier ne peut pas être lu comme tableau. Ouvrez-le et enregistrez-le sans mot de passe en .xlsx ou .ods, ou
    copiez et collez ses cellules.
mailing-table-no-text =
    Ce fichier n'est pas du texte, ou il est en UTF-16 sans indicateur d'ordre des octets. Enregistrez-le au format
    « CSV UTF-8 » et chargez-le à nouveau.
mailing-table-too-large =
    Ce fichier contient plus de { $size } de texte. Ouvrez-le, puis copiez et collez seulement les cellules utiles.
mailing-table-empty = Ce fichier est vide. Enregistrez la feuille des destinataires et chargez-la.
mailing-table-several = Le tableau se charge depuis un seul fichier. Déposez les courriers sur « Fichiers personnels ».
mailing-hidden-rows = Lignes omises parce que votre classeur les masque ou les filtre : { $value }.
mailing-hidden-columns = Colonnes masquées qui ont été omises : { $value }.
mailing-workbook-too-large =
    Ce classeur est trop volumineux. Les limites sont { $size }, { $unpacked } décompressé, 100 feuilles et deux
    millions de cellules. Ouvrez-le, puis copiez et collez seulement les cellules utiles.
mailing-workbook-sheets =
    Plusieurs feuilles contiennent des adresses e-mail : { $sheets }. Masquez-les toutes sauf une et enregistrez le
    classeur, ou copiez et collez les cellules utiles.
mailing-files = Fichiers personnels
mailing-files-hint = Choisissez-les ou déposez-les ici. Chacun ne va qu'à la ligne qui le nomme.
mailing-file-count =
    { $count ->
        [one] { $count } fichier
       *[other] { $count } fichiers
    }
mailing-remove-all = Tout supprimer
mailing-common-files = Pièces jointes pour tous
mailing-limits = Un publipostage peut compter jusqu'à { $limit } courriers, pour { $size } au total.
mailing-factor-hint =
    Avec une phrase secrète, chaque courrier reçoit la sienne, à télécharger après l'envoi. Les codes par SMS demandent
    une colonne de numéros de mobile.
mailing-reference-hint = Pour les lignes sans référence propre. Les destinataires ne la voient pas.
mailing-file-too-large =
    { $name } dépasse la limite de { $size } par courrier. Ce fichier et les suivants n'ont pas été ajoutés.
mailing-files-too-many =
    Un publipostage peut avoir au plus { $limit } fichiers, pour { $size } au total. Répartissez-le en plusieurs.
mailing-no-rows = Collez un tableau avec au moins un destinataire.
mailing-too-many-rows =
    Le tableau peut avoir au plus { $limit } lignes et { $columns } colonnes. Répartissez-le en plusieurs publipostages,
    ou collez moins de colonnes.

## Mailings: the review

mailing-columns = Colonnes de votre tableau
mailing-column-address = Adresse e-mail
mailing-column-name = Nom
mailing-column-surname = Nom de famille, si séparé
mailing-column-file = Nom du fichier
mailing-column-second-file = Deuxième fichier
mailing-column-phone = Numéro de mobile
mailing-column-row = Ligne
mailing-no-column = Aucune colonne
mailing-apply = Utiliser ces colonnes
mailing-skipped = Lignes prises pour un titre ou des en-têtes, et non envoyées :
mailing-row = Ligne { $number }
mailing-letter-count =
    { $count ->
        [one] { $count } courrier
       *[other] { $count } courriers
    }
mailing-send =
    { $count ->
        [one] Envoyer { $count } courrier
       *[other] Envoyer { $count } courriers
    }
mailing-preview = Aperçu
mailing-preview-title = Aperçu de la ligne { $number }
mailing-previous = Précédent
mailing-next = Suivant
mailing-back = Retour à la vérification
mailing-problems =
    { $count ->
        [one] { $count } problème à corriger avant l'envoi
       *[other] { $count } problèmes à corriger avant l'envoi
    }
mailing-unused = Aucune ligne ne nomme ces fichiers : personne ne les recevra
mailing-unusable = Ces fichiers sont vides ou portent le même nom (le plus ancien en premier)
mailing-choose-address =
    Plusieurs colonnes peuvent contenir les adresses e-mail : { $columns }. Choisissez celle dont les adresses doivent
    recevoir les courriers.
mailing-choose-phone =
    Plusieurs colonnes peuvent contenir les numéros de portable : { $columns }. Choisissez celle dont les numéros
    doivent recevoir les codes.
mailing-no-file-column = Choisissez la colonne des noms de fichiers, ou supprimez les fichiers personnels.
mailing-too-large =
    Ensemble, les courriers dépassent { $size }. Les pièces jointes pour tous comptent pour chaque courrier. Divisez le
    publipostage.
mailing-stray-quote = Un guillemet relie cette ligne aux suivantes. Supprimez-le.
mailing-unread-cell =
    Dans la colonne { $column }, une cellule du classeur ne peut pas être lue telle qu'elle s'affiche, par exemple une
    date, un montant ou une erreur. Remplacez « #? » dans le tableau par le bon texte, ou collez plutôt les cellules.
mailing-no-address =
    L'adresse e-mail manque. Ajoutez-la, ou supprimez la ligne et postez ce courrier vous-même : il ne figurera alors
    dans aucune liste.
mailing-bad-address = « { $entry } » n'est pas une adresse e-mail valide. Il en faut exactement une par ligne.
mailing-lost-plus =
    Les tableurs suppriment le + ou le 00 initial : mettez la colonne au format texte et ressaisissez les numéros.
mailing-long-reference = Raccourcissez la référence à { $limit } caractères.
mailing-no-file = Le nom du fichier manque.
mailing-missing-file =
    Aucun fichier ne s'appelle « { $name } ». Ajoutez-le, ou indiquez son nom complet avec l'extension.
mailing-ambiguous-file = Plusieurs fichiers s'appellent « { $name } ». Ne gardez que le bon ci-dessous.
mailing-shared-file =
    La ligne { $number } nomme aussi « { $name } ». Si les deux doivent le recevoir, ajoutez une copie sous un autre
    nom.
mailing-common-file =
    « { $name } » figure parmi les pièces jointes pour tous. Retirez-le et ajoutez-le aux fichiers personnels.
mailing-empty-file = « { $name } » est vide. Supprimez-le ci-dessous et ajoutez-le à nouveau.
mailing-same-row = C'est le même courrier qu'à la ligne { $number }. Supprimez-en un, ou donnez à chacun sa référence.
mailing-doubt-column =
    La colonne { $column } contient aussi des adresses e-mail. Elles ne reçoivent rien. Vérifiez que la bonne colonne
    est choisie.
mailing-doubt-files =
    La colonne { $column } contient des noms de fichiers mais n'est pas choisie : personne ne les reçoit. Une ligne peut
    avoir deux fichiers.
mailing-doubt-common =
    Chaque destinataire reçoit les { $count } pièces jointes. Si chacune est destinée à une seule personne, placez-les
    dans les fichiers personnels.
mailing-doubt-spreadsheet =
    Chaque destinataire reçoit le tableau « { $name } », avec toutes ses lignes. S'il s'agit de votre liste de
    destinataires, retirez-le des pièces jointes pour tous.
mailing-doubt-placeholders =
    Aucune donnée du tableau n'est insérée, chaque destinataire lira donc tel quel : { $fields }. Reformulez l'objet ou
    le message, et mettez les données individuelles dans les fichiers personnels.
mailing-doubt-limit =
    La limite quotidienne de votre organisation ({ $limit }) ne permet pas de tout envoyer aujourd'hui. Le reste
    attendra sur la page du publipostage que vous l'envoyiez.
mailing-doubt-insider =
    { $recipient } peut ouvrir les autres courriers dans le portail, et donc lire le message et les pièces jointes pour
    tous sans accepter.
mailing-doubt-phone =
    Ces lignes ont des adresses différentes mais un même numéro de portable, qui reçoit tous leurs codes : { $rows }.
mailing-doubt-address =
    Ces lignes ont des noms différents mais une même adresse, qui reçoit tous leurs courriers : { $rows }.
mailing-doubt-swapped =
    Dans ces lignes, le nom du fichier contient le nom ou la référence d'une autre ligne et non les leurs : { $rows }.
    Vérifiez que personne ne reçoit le fichier d'un autre.
mailing-doubt-equal = Tous les fichiers personnels ont le même contenu. Vérifiez que chaque destinataire reçoit le bon.
mailing-doubt-second = Pour ces lignes, un courrier avec le même objet est déjà en route ou accepté : { $rows }.
mailing-doubt-doubled =
    Ces lignes envoient plusieurs courriers à une même adresse, sans référence qui les distingue : { $rows }.
mailing-doubt-colleague = Un collègue a déjà lancé un publipostage avec cet objet le { $time }.
mailing-doubt-twin = Vous avez déjà lancé un publipostage avec cet objet le { $time }.
mailing-confirm = J'ai vérifié, et c'est voulu

## Mailings: after the start

mailing-open = Voir le publipostage
mailing-status-waiting = En attente d'envoi
mailing-progress = Envoyés : { $count } sur { $total }
mailing-progress-hint = Vous pouvez fermer cette page. L'envoi continue.
mailing-still-leaving =
    Courriers en cours de remise au serveur de messagerie, qui ne peuvent plus être arrêtés : { $count }.
mailing-refresh = Actualiser la liste
mailing-stop = Arrêter l'envoi
mailing-unsent =
    { $count ->
        [one] { $count } courrier n'a pas été envoyé.
       *[other] { $count } courriers n'ont pas été envoyés.
    }
mailing-failed =
    { $count ->
        [one] { $count } courrier n'a pas été accepté. Envoyez-le par la poste si nécessaire.
       *[other] { $count } courriers n'ont pas été acceptés. Envoyez-les par la poste si nécessaire.
    }
mailing-resume-until = Vous pouvez reprendre l'envoi jusqu'au { $time }.
mailing-resume-title = Envoyer ces courriers une seconde fois ?
mailing-send-others = Envoyer seulement les autres ({ $count })
mailing-stopped-by = { $user } a arrêté l'envoi le { $time }.
mailing-withdrawn-by = { $user } a retiré ce publipostage le { $time }.
mailing-withdrawn-because = Motif : { $reason }
mailing-former-user = Un ancien utilisateur
mailing-held =
    L'envoi a été arrêté après la signature de ce courrier. Si vous ne continuez pas, il sera retiré le { $time }.
mailing-held-some =
    Les courriers déjà signés seront retirés si vous ne continuez pas à temps : leurs lignes indiquent la date.
mailing-infected = Courriers refusés par notre antivirus : { $count }.
mailing-unsent-stopped = L'envoi a été arrêté.
mailing-unsent-withdrawn = Le publipostage a été retiré.
mailing-unsent-expired =
    L’envoi a été arrêté et le délai d’acceptation est écoulé. Nous n’avons aucune trace d’une invitation.
mailing-unsent-provider = Votre prestataire a arrêté l'envoi.
mailing-unsent-restored =
    Nos données ont été restaurées depuis une sauvegarde : une invitation a pu partir sans figurer ici. Contactez notre
    assistance avant de reprendre.
mailing-unsent-sender = L'auteur n'était plus autorisé à envoyer depuis cette adresse.
mailing-unsent-file = Un fichier n'est plus disponible. Envoyez ce courrier comme nouveau recommandé.
mailing-unsent-quota = L'espace de votre organisation est plein. Contactez notre assistance.
mailing-unsent-limit =
    Votre organisation a atteint sa limite quotidienne. Reprenez demain ou contactez notre assistance.
mailing-unsent-deadline =
    Le dernier jour pour accepter est passé ou trop proche. Envoyez ce courrier dans un nouveau publipostage.
mailing-unsent-unavailable = Plusieurs tentatives ont échoué à cause d'un incident technique. Réessayez plus tard.
mailing-unsent-malware =
    Notre antivirus a trouvé { $reason } dans ce courrier. Faites vérifier votre ordinateur et renvoyez-le sans le
    fichier infecté.
mailing-unsent-unscanned =
    Un fichier est trop volumineux pour notre antivirus. Envoyez des fichiers plus petits, en plusieurs courriers.
mailing-unsent-refused = Transmettez ce message à notre assistance : { $reason }
mailing-copy = Nouveau publipostage avec ce texte
mailing-copy-gone = Nous ne conservons plus le texte de ce publipostage. Créez-en un nouveau et saisissez-le à nouveau.
mailing-remind = Relancer tous ceux en attente
mailing-reminded =
    { $count ->
        [one] { $count } rappel est en route.
       *[other] { $count } rappels sont en route.
    }
mailing-not-reminded =
    Courriers sans nouveau rappel : { $count }. La limite est d'un par heure et de dix par courrier, jusqu'à l'échéance.
mailing-withdraw = Retirer tous ceux en attente
mailing-withdraw-title = Retirer tous les courriers en attente ?
mailing-withdraw-meaning =
    Plus aucun courrier ne part, et ceux qui ne sont pas encore acceptés ne pourront plus être ouverts. Un retrait est
    définitif.
mailing-withdraw-notify = Prévenir les destinataires
mailing-withdraw-unsigned =
    Certains courriers n'ont pas été signés. Leurs fichiers seront supprimés : imprimez-les à partir de vos propres
    copies.
mailing-downloads = Téléchargements
mailing-passphrases = Phrases secrètes (CSV)
mailing-passphrases-hint =
    Chaque destinataire a besoin de sa phrase secrète pour accepter. Téléchargez la liste et transmettez-les par
    téléphone ou par courrier.
mailing-paper = Courriers à envoyer par la poste (ZIP)
mailing-paper-hint =
    À imprimer : ceux qui sont refusés, non distribuables, retirés ou non réclamés, sauf ceux déjà traités, avec une
    liste.
mailing-handled = Traité
mailing-first-sent = D'abord envoyé à { $recipient } ({ $status })
mailing-partly-handled =
    Les courriers téléchargés sont marqués comme traités. D'autres ont échoué depuis : téléchargez à nouveau pour les
    obtenir.
mailing-not-downloaded =
    Rien n'a été marqué comme traité. Téléchargez d'abord les courriers à envoyer par la poste.
mailing-mark-missing = Si un courrier manque dans le fichier, marquez-le sur sa propre page.
mailing-paper-included = Inclus. Les noms de ses fichiers commencent par le numéro de ligne.
mailing-paper-listed = Non inclus.
mailing-paper-missing = Manquant : notre copie est supprimée ou illisible. Imprimez la vôtre.
mailing-paper-incomplete = Courriers manquants : { $count }. Ils sont signalés dans index.csv.
mailing-zip = Attestations (ZIP)
mailing-zip-hint = Les preuves pour vos dossiers. Enregistrez-les dès que chaque courrier a un résultat.
mailing-csv = Liste (CSV)
mailing-csv-hint = Toutes les lignes avec leur statut, pour votre tableur.

## Mailings: summaries

mailing-outcome-sent = Publipostage envoyé
mailing-outcome-incomplete = Publipostage incomplet
mailing-outcome-withdrawn = Publipostage retiré
mailing-outcome-obstacles = Publipostage à traiter
mailing-outcome-ended = Publipostage terminé
mailing-summary-sent =
    Tous les courriers de votre publipostage sont partis. Nous vous écrirons en cas de problème, et lorsque chacun aura
    un résultat.
mailing-summary-incomplete =
    L'envoi a pris fin, et des courriers de votre publipostage ne sont pas partis. Le portail en donne les raisons.
mailing-summary-withdrawn = Votre publipostage a été retiré. Voici son état :
mailing-summary-obstacles = Il y a du nouveau pour votre publipostage. Voici son état actuel :
mailing-summary-ended = Plus aucun courrier de votre publipostage n'est en attente. Voici le résultat :
mailing-summary-news = Nouveaux problèmes :
mailing-summary-more = Autres courriers avec de nouveaux problèmes : { $count }.
mailing-summary-paper =
    Les courriers refusés, non distribuables, retirés ou non réclamés sont prêts dans le portail, à imprimer pour la
    poste.
mailing-file-until =
    Les preuves d'un publipostage ne sont pas envoyées par e-mail. Enregistrez « Attestations (ZIP) » depuis le portail
    au plus tard le { $time }. Ensuite, seuls vos fichiers prouveront ce que vous avez écrit.
mailing-summary-link = Le portail montre chaque courrier avec son statut et ses preuves :
