## Mailings: the draft

mailing-list = Publipostages
mailing-new = Nouveau publipostage
mailing-draft = Publipostage
mailing-none = Aucun publipostage pour l'instant
mailing-none-hint =
    Collez un tableau de destinataires et ajoutez un fichier pour chacun. Chaque ligne part comme un recommandé
    distinct.
mailing-convert = Un fichier différent par destinataire ? Passer au publipostage
mailing-recipients = Destinataires et leurs fichiers
mailing-table = Tableau des destinataires
mailing-table-hint =
    Collez depuis votre tableur, une ligne par courrier : adresse e-mail, nom, référence et nom du fichier, dans
    n'importe quel ordre. Vous vérifierez les colonnes à l'étape suivante.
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
mailing-no-file-column = Choisissez la colonne des noms de fichiers, ou supprimez les fichiers personnels.
mailing-too-large =
    Ensemble, les courriers dépassent { $size }. Les pièces jointes pour tous comptent pour chaque courrier. Divisez le
    publipostage.
mailing-stray-quote = Un guillemet relie cette ligne aux suivantes. Supprimez-le.
mailing-no-address = L'adresse e-mail manque. Ajoutez-la ou supprimez la ligne.
mailing-bad-address = « { $entry } » n'est pas une adresse e-mail valide. Il en faut exactement une par ligne.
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
mailing-doubt-common =
    Chaque destinataire reçoit les { $count } pièces jointes. Si chacune est destinée à une seule personne, placez-les
    dans les fichiers personnels.
mailing-doubt-limit =
    La limite quotidienne de votre organisation ({ $limit }) ne permet pas de tout envoyer aujourd'hui. Le reste
    attendra sur la page du publipostage que vous l'envoyiez.
mailing-doubt-insider =
    { $recipient } peut ouvrir les autres courriers dans le portail, et donc lire le message et les pièces jointes pour
    tous sans accepter.
mailing-doubt-twin = Vous avez déjà lancé un publipostage avec cet objet le { $time }.

## Mailings: after the start

mailing-open = Voir le publipostage
mailing-status-waiting = En attente d'envoi
mailing-progress = Envoyés : { $count } sur { $total }
mailing-progress-hint = Vous pouvez fermer cette page. L'envoi continue.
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
mailing-unsent-stopped = L'envoi a été arrêté.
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
mailing-unsent-refused = Transmettez ce message à notre assistance : { $reason }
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
mailing-downloads = Téléchargements
mailing-passphrases = Phrases secrètes (CSV)
mailing-passphrases-hint =
    Chaque destinataire a besoin de sa phrase secrète pour accepter. Téléchargez la liste et transmettez-les par
    téléphone ou par courrier.
mailing-paper = Courriers à envoyer par la poste (ZIP)
mailing-paper-hint = À imprimer : tous ceux qui sont refusés, non distribuables ou non réclamés, avec une liste.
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
mailing-outcome-obstacles = Publipostage à traiter
mailing-outcome-ended = Publipostage terminé
mailing-summary-sent =
    Tous les courriers de votre publipostage sont partis. Nous vous écrirons en cas de problème, et lorsque chacun aura
    un résultat.
mailing-summary-incomplete =
    L'envoi a pris fin, et des courriers de votre publipostage ne sont pas partis. Le portail en donne les raisons.
mailing-summary-obstacles = Il y a du nouveau pour votre publipostage. Voici son état actuel :
mailing-summary-ended = Plus aucun courrier de votre publipostage n'est en attente. Voici le résultat :
mailing-summary-news = Nouveaux problèmes :
mailing-summary-more = Autres courriers avec de nouveaux problèmes : { $count }.
mailing-summary-paper =
    Les courriers refusés, non distribuables ou non réclamés sont prêts dans le portail, à imprimer pour la poste.
mailing-file-until =
    Les preuves d'un publipostage ne sont pas envoyées par e-mail. Enregistrez « Attestations (ZIP) » depuis le portail
    au plus tard le { $time }. Ensuite, seuls vos fichiers prouveront ce que vous avez écrit.
mailing-summary-link = Le portail montre chaque courrier avec son statut et ses preuves :
