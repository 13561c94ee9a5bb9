## Copies of the outcome, and the notice of a withdrawal

inform-copy-subject = { $outcome }: correo certificado a { $recipient }
inform-copy =
    { $sender } nos ha pedido que le comuniquemos el resultado de este correo certificado. No tiene que hacer nada.
inform-copy-whole = Se adjunta el certificado. Trátelo como confidencial: puede revelar el contenido del correo.
inform-copy-without-content = Se adjunta el certificado, sin el contenido del correo.
inform-withdrawn-subject = Retirado: correo certificado de { $sender }
inform-withdrawn =
    { $sender } ha retirado el correo certificado del { $sent }. Ya no se puede abrir. No tiene que hacer nada.
inform-withdrawn-reason = Motivo indicado por el remitente
inform-readable-until = El correo está disponible aquí hasta el { $time }. Guárdelo antes de esa fecha.

## The portal: signing in

portal-sign-in = Iniciar sesión
portal-sign-in-intro = Envíe correo certificado, siga su entrega y descargue las pruebas.
portal-sign-in-tab = Iniciar sesión (nueva pestaña)
portal-sign-out = Cerrar sesión
portal-address = Correo electrónico profesional
portal-continue = Continuar
portal-use-code = Enviarme un código
portal-no-account = Esta dirección no puede iniciar sesión aquí. Compruébela o contacte con su administrador.
portal-no-code = Su organización no permite códigos. Pulse «Continuar» para usar su cuenta profesional.
portal-code-title = Revise su bandeja de entrada
portal-code-sent = Introduzca el código enviado a { $address }. Es válido durante 15 minutos.
portal-code = Código (nueve cifras)
portal-code-wrong = Este código es incorrecto o ha caducado.
portal-code-paused = Demasiados intentos. Inténtelo de nuevo después de las { $time }.
portal-code-subject = Su código de acceso al correo certificado
portal-code-warning =
    El código es válido durante 15 minutos. Introdúzcalo solo en { $url } y no lo comparta. Si no lo ha solicitado,
    ignore este mensaje.
portal-login-invalid = El inicio de sesión se ha cancelado o ha caducado. Inténtelo de nuevo.
portal-login-refused = Esta cuenta no tiene acceso. Use su cuenta profesional o contacte con su administrador.
portal-login-unavailable = En este momento no es posible acceder con su cuenta profesional. Inténtelo más tarde.
portal-login-other-account = Su cuenta o su dirección ha cambiado desde el último acceso. Contacte con nuestro soporte.
portal-expired-title = Vuelva a iniciar sesión
portal-expired =
    Su sesión ha terminado. Sus datos se conservan en esta página: déjela abierta, inicie sesión y continúe aquí.
portal-attach-again = Tendrá que volver a adjuntar los archivos que acaba de seleccionar.
portal-signed-in-title = Ha iniciado sesión
portal-signed-in = Cierre esta pestaña y continúe en la anterior.

## The portal: writing a mail

portal-new = Nuevo correo certificado
portal-new-short = Redactar
portal-name = Nombre del remitente
portal-name-hint = Si se deja vacío: { $name }
portal-to-hint = Puede pegar una lista de Outlook. Cada destinatario recibe un correo propio y no ve a los demás.
portal-subject = Asunto
portal-text = Mensaje
portal-text-hint = El destinatario solo ve el asunto, el mensaje y los adjuntos después de aceptar.
portal-options = Opciones de entrega
portal-last-day = Último día para aceptar
portal-last-day-hint = Si se deja vacío: el día { $days } tras el envío.
portal-reminders = Recordatorios
portal-reminders-hint = Días después del envío, por ejemplo: 1, 2
portal-factor = Verificación de identidad adicional
portal-factor-hint = Se exige además del acceso al buzón.
portal-factor-sms = Código por SMS
portal-none = Ninguna
portal-choose = Seleccione
portal-passphrase-hint = Déjela vacía para generar una. Comuníquela por teléfono o carta.
portal-phone = Móvil del destinatario
portal-confirmer = Confirmación por un segundo proveedor
portal-waive = Destinatarios con cuenta propia
portal-waive-card = Entregar en nuestra página web
portal-waive-factor = Entregar en su cuenta
portal-waive-hint =
    La entrega en su cuenta usa su propia clave de cifrado, pero omite la verificación adicional y la confirmación del
    segundo proveedor.
portal-language = Idioma de la invitación y del certificado
portal-reference = Referencia
portal-reference-hint = Para su archivo. El destinatario no la ve.
portal-copy = Copia del resultado para
portal-copy-hint = No tienen que aceptar, y solo ven el contenido si el destinatario ha aceptado.
portal-files-hint = Elija archivos o suéltelos aquí. Hasta { $size } en total.
portal-remove = Quitar
portal-cancel = Cancelar
portal-review = Revisar y enviar
portal-save = Guardar borrador
portal-saved = Borrador guardado
portal-drafts = Borradores
portal-no-drafts = No tiene borradores
portal-drafts-kept = Solo usted ve sus borradores. Se eliminan 30 días después del último cambio.
portal-discard = Eliminar
portal-discard-title = ¿Eliminar este borrador?
portal-discard-meaning = Se eliminarán su texto y sus archivos. Esta acción es irreversible.
portal-your-letter = Su carta, que el destinatario ve tras aceptar
portal-your-invitation = El destinatario recibe primero esta invitación
portal-replaces = Este correo sustituye al enviado a { $recipient }
portal-replaces-hint =
    El original se marca como resuelto y se excluye de las cartas para el correo postal. Deje la casilla vacía si
    escribe a otra persona.
portal-replace-question =
    El correo a { $recipient } que ha copiado aún se puede aceptar y leer. ¿Qué desea hacer con él?
portal-replace-withdraw = Retirarlo: este correo lo sustituye
portal-replace-keep = Dejarlo abierto, aunque este correo lo sustituye
portal-replace-separate = Dejarlo abierto: esta es otra carta
portal-copied-accepted =
    { $recipient } ha aceptado el correo que usted copió y puede leerlo. Ya no se puede retirar.
portal-not-sent-yet = Aún no se ha enviado nada. Revise los detalles de abajo y vuelva a enviar.
portal-send = Enviar correo certificado
portal-edit = Editar
portal-sending =
    Su correo se está cifrando. Los archivos grandes pueden tardar unos minutos. Esta página mostrará el resultado.

## The portal: problems with a mail

portal-no-recipient = Indique al menos un destinatario.
portal-bad-address =
    «{ $entry }» no es una dirección de correo válida. Con un nombre, escriba: Ana García <ana@example.net>
portal-rows-without-address = Complete o elimine las filas sin dirección de correo: { $rows }.
portal-possible-heading = La primera fila puede ser un encabezado.
portal-quoted = «{ $text }»
portal-too-many-addresses = Indique como máximo { $limit } direcciones.
portal-copy-is-recipient = Un destinatario no puede recibir además una copia del resultado.
portal-bad-sender = No tiene permiso para enviar desde esta dirección.
portal-no-subject = Indique un asunto.
portal-no-content = Escriba un mensaje o adjunte un archivo.
portal-too-long = Use como máximo { $limit } caracteres.
portal-bad-date = Indique una fecha válida.
portal-bad-last-day = Elija un último día dentro de los próximos { $limit } días.
portal-bad-reminders = Indique hasta cinco recordatorios en días, todos antes del fin del plazo.
portal-bad-passphrase = La frase de acceso debe tener de 6 a 200 caracteres, sin contar espacios ni guiones.
portal-bad-sms-tag = { $tag } en el asunto pide un código por SMS que no se puede enviar así. Corríjalo o elimínelo.
portal-bad-phone = Indique el móvil del destinatario con el prefijo del país, por ejemplo +41 79 123 45 67.
portal-sms-one-recipient = Un correo con código por SMS solo puede tener un destinatario.
portal-bad-confirmer = Este proveedor no puede confirmar un correo a { $recipient }. Elija otro o ninguno.
portal-has-account =
    { $recipient } tiene una cuenta de correo certificado, donde no se aplican verificaciones adicionales. Elija cómo
    entregar el correo.
portal-too-large-for-account =
    Los archivos son demasiado grandes para la cuenta de { $recipient }. Entréguelos en nuestra página web o envíe
    archivos más pequeños.
portal-files-too-large = Los adjuntos de un correo no pueden superar { $size }. Repártalos en varios correos.
portal-files-too-many = Un correo puede tener como máximo { $limit } archivos. Agrúpelos en un ZIP.
portal-file-empty = { $name } está vacío. No se ha adjuntado, ni tampoco los archivos siguientes.
portal-file-twice = Ya hay un adjunto llamado { $name }. No se ha añadido el nuevo ni los siguientes.
portal-file-lost = Un adjunto ya no está disponible. Quite los archivos y vuelva a adjuntarlos.
portal-daily-limit =
    Su organización ha alcanzado su límite diario de correos de este tipo. Inténtelo mañana o contacte con nuestro
    soporte.
portal-quota =
    Su organización no tiene espacio suficiente para este correo. Envíe archivos más pequeños o contacte con nuestro
    soporte.
portal-upload-failed = La carga no se ha completado. Vuelva a seleccionar el archivo.
portal-upload-omit = Continuar sin estos archivos
portal-upload-folder = No se puede añadir una carpeta. Abra la carpeta y seleccione sus archivos.
portal-offline = No se ha podido guardar el borrador. Deje esta página abierta e inténtelo de nuevo.
portal-too-many-drafts = Ya tiene { $limit } borradores. Elimine uno en otra pestaña e inténtelo de nuevo.
portal-already-sent = Este borrador ya se ha enviado y no se puede modificar.
portal-changed = El borrador ha cambiado desde su revisión y no se ha enviado. Revíselo de nuevo.
portal-conflict =
    Este borrador se ha modificado en otra ventana, por lo que no se han guardado los datos introducidos aquí.
portal-conflict-show = Mostrar la versión guardada (nueva pestaña)
portal-conflict-replace = Sustituirla por esta versión
portal-draft-deleted =
    Este borrador se ha eliminado con sus archivos, por lo que no se han guardado los datos introducidos aquí.
portal-draft-restore = Conservar mis datos como borrador nuevo
portal-outdated = Su página no estaba actualizada, por lo que no se ha modificado nada. Compruebe el estado actual.
portal-doubt-deadline = El destinatario tiene menos de un día para aceptar: hasta el { $time }.
portal-doubt-name = El nombre del remitente parece otra dirección de correo, por lo que no figurará en la invitación.
portal-doubt-words = Compruebe las direcciones. Lo siguiente no cuenta como un destinatario aparte: { $words }
portal-doubt-copied =
    Este borrador se copió de un correo a { $recipient }, con sus adjuntos. Compruebe que todos los destinatarios pueden
    leerlos.
portal-doubt-personal =
    Este borrador se copió de un correo a { $recipient } y ahora va a otra dirección. Compruebe lo que aún conserva de
    aquel correo:
portal-doubt-file = Varios adjuntos tienen el nombre { $name }.
portal-doubt-bounced = El último correo a { $recipient } no se pudo entregar. Compruebe la dirección.
portal-doubt-unchecked = { $recipient } puede aceptar sin la comprobación ni la confirmación adicionales.
portal-doubt-columns =
    Varias columnas de su lista contienen direcciones, y cada dirección recibirá el correo. Número de destinatarios:
    { $count }.
portal-doubt-domain = Compruebe { $address }. ¿Quería decir { $domain }?
portal-doubt-colleague =
    Escribe a su propia organización, que puede leer y retirar este correo sin aceptarlo. Si eso importa, envíelo desde
    una dirección externa.
portal-doubt-second = Ya hay una carta con este asunto en camino a { $recipient }, o ya se aceptó.
portal-doubt-open-link = Ver ese correo
portal-interrupted = El envío se ha interrumpido. Envíe de nuevo el borrador sin cambios: nadie lo recibirá dos veces.
portal-partly-sent = Ya enviado a { $recipients }. Estos destinatarios no lo recibirán de nuevo.
portal-malware =
    Nuestro antivirus ha encontrado { $reason } en este correo, por lo que no se ha enviado. Quite el archivo infectado
    y haga revisar su ordenador. Si cree que es un error, contacte con nuestro soporte.
portal-too-large-to-scan =
    Un archivo es demasiado grande para nuestro antivirus. Envíe archivos más pequeños, en varios correos.
portal-refused = No se puede enviar el correo. Comunique este mensaje a nuestro soporte: { $reason }

## The portal: sent mail

portal-sent-mail = Enviados
portal-export = Exportar CSV
portal-csv-separator = ;
portal-zip = Certificados (ZIP)
portal-zip-remark = Observación
portal-zip-open = Aún sin resultado
portal-zip-missing = Falta el certificado
portal-zip-folder = confidencial-contenido-de-las-cartas
portal-zip-content = Prueba del contenido: { $name }
portal-zip-content-missing = Falta la prueba de envío o del contenido
portal-zip-content-gone =
    Nuestros archivos ya no acreditan el contenido. Utilice los que guardó o recibió por correo electrónico.
portal-zip-no-posting = Este correo no tiene prueba de envío
portal-zip-incomplete =
    Documentos que faltan: { $count }. Se indican en index.csv. Inténtelo más tarde o contacte con nuestro soporte.
portal-whole-firm = Toda la organización
portal-sender = Remitente
portal-bad-colleague = Indique una dirección completa de su organización.
portal-attention = Requiere atención
portal-show-all = Mostrar todos
portal-recipient = Destinatario
portal-reference-or-number = Referencia o n.º
portal-since = Desde
portal-until = Hasta
portal-status = Estado
portal-all = Todos
portal-search = Buscar
portal-reset = Restablecer
portal-newest = Más recientes
portal-older = Anteriores
portal-no-mails = Aún no hay correos certificados
portal-no-mails-hint = Todo lo que envíe aparecerá aquí con su estado y sus pruebas.
portal-no-match = Ningún correo coincide con la búsqueda
portal-no-match-hint = Indique palabras enteras de la referencia, en su orden, o los 16 caracteres del número de envío.
portal-no-match-recipient =
    Indique palabras enteras del nombre, la dirección completa o una parte de la dirección antes de la @.
portal-no-match-subject = No se busca en el asunto ni en el mensaje.
portal-status-sealed = Enviando
portal-status-sent = Pendiente de aceptación
portal-status-problem = Revisar la entrega
portal-status-withdrawing = Retirada en curso
portal-ends = Vence { $remaining }
portal-decided = Fecha del resultado
portal-recipient-name = Nombre del destinatario
portal-day-sent = Día de envío
portal-day-decided = Día del resultado

## The portal: one mail

portal-details = Detalles
portal-deadline = Plazo
portal-sent-by = Enviado por
portal-timeline = Historial
portal-submitted = Depositado y cifrado
portal-reminded-by = Recordatorio solicitado por { $user }
portal-resent-by = Nueva invitación solicitada por { $user }
portal-withdrawn-by = Retirada solicitada por { $user }
portal-dismissed-by = Marcado como resuelto por { $user }
portal-erased-user = un usuario eliminado
portal-letter = Leer la carta
portal-letter-download = Descargar (.eml)
portal-letter-simplified = Esta página solo muestra texto sin formato. Descargue la carta para ver el original completo.
portal-back = Volver
portal-again = Enviar de nuevo
portal-sent-again = Enviado de nuevo a { $recipient }, número de envío { $number } ({ $status })
portal-replacement-of = Sustituye al correo a { $recipient }, número de envío { $number } ({ $status })
portal-again-simplified = El original se ha copiado como texto sin formato. Compruebe que el mensaje esté completo.
portal-again-options =
    No se han copiado todas las opciones, como una dirección de respuesta o recordatorios posteriores al nuevo plazo.
portal-again-check =
    El original exigía una comprobación de identidad o una confirmación que no se ha podido copiar. Compruebe las
    opciones.
portal-attention-open =
    Hay un aviso sobre esta entrega: consulte el historial. Si es urgente, contacte con el destinatario por otra vía.
portal-attention-ended = Este correo no se ha aceptado. Si es necesario, envíelo de nuevo o por otra vía.
portal-undelivered = No se pudo entregar la invitación a { $recipient }.
portal-letter-gone = Ya no conservamos esta carta. Si aún es necesaria, redacte un correo nuevo o envíela por otra vía.
portal-attention-replaced = Este correo no se ha aceptado, pero ya se ha enviado de nuevo.
portal-replaced-open =
    Este correo se ha sustituido, pero { $recipient } aún puede aceptarlo y leerlo. Para evitarlo, retírelo.
portal-replaced-accepted =
    { $recipient } ha aceptado el correo que usted sustituyó y puede leerlo. Ya no se puede retirar.
portal-dismiss = Marcar como resuelto
portal-evidence = Pruebas
portal-evidence-later = El certificado de entrega estará disponible aquí cuando haya un resultado.
portal-archived = El contenido de este correo se ha eliminado. Solo se conservan las pruebas.
portal-archived-title = Correo archivado
portal-evidence-certificate = Certificado de entrega (PDF)
portal-evidence-certificate-hint = Acredita el resultado y su fecha. Consérvelo en su archivo.
portal-evidence-letter-hint =
    Acredita el resultado y el contenido. Consérvelo en su archivo. Quien tenga este archivo puede leer la carta.
portal-evidence-certificate-without-content = Certificado sin la carta (PDF)
portal-evidence-certificate-without-content-hint =
    Solo acredita el resultado y su fecha. Úselo para entregarlo a terceros.
portal-evidence-posting-certificate = Prueba de envío (PDF)
portal-evidence-posting-certificate-hint =
    Acredita en qué momento existía ya su correo firmado, sin mostrar el contenido. Puede entregarla a terceros.
portal-evidence-posting-certificate-with-letter = Prueba de envío con la carta (PDF)
portal-evidence-posting-certificate-with-letter-hint =
    Acredita también el contenido. Consérvela en su archivo. Quien tenga este archivo puede leer la carta.
portal-evidence-translated = Descargar en su idioma ({ $language })
portal-evidence-untranslatable =
    Ya no podemos emitir este certificado en otro idioma. Descargue el original desde la página del correo.
portal-evidence-opening = Prueba del contenido
portal-kept-unanswered = { $time } (la fecha cambia si hay un resultado antes del plazo)
portal-content-until = Contenido conservado hasta el
portal-evidence-until = Pruebas conservadas hasta el
portal-opening-deleted =
    Nuestra copia de la carta se ha eliminado. Para probar el contenido, use los archivos que guardó o recibió por
    correo.
portal-technical = Archivos técnicos
portal-evidence-sealed = Correo cifrado
portal-keep-sealed =
    Este correo es demasiado grande para incluirse en el certificado. Para acreditar su contenido, guarde también este
    archivo:
portal-evidence-proof = Registro del resultado
portal-evidence-posting = Registro del envío
portal-remind = Enviar recordatorio
portal-withdraw = Retirar
portal-withdraw-title = ¿Retirar este correo?
portal-withdraw-meaning =
    Salvo que el destinatario ya lo haya aceptado, el correo no podrá abrirse. Esta acción es irreversible.
portal-withdraw-notify = Avisar al destinatario
portal-reason = Motivo (opcional)
portal-reason-hint = El aviso es un correo ordinario, sin cifrar.
portal-withdrawing = Se está registrando la retirada.
portal-notice-failed =
    El correo está retirado, pero el aviso no ha llegado al destinatario. Si es necesario, avísele por otra vía.
portal-done-sent = Su correo certificado está en camino.
portal-done-reminded = El recordatorio está en camino.
portal-reminder-limit = El último recordatorio se envió el { $time }. El límite es uno por hora y diez por correo.
portal-too-late = Ya no ha sido posible, porque el correo ya no está pendiente.

## The portal: error pages

portal-error-title = No hemos podido completar su solicitud
portal-not-found = Esta página o archivo no existe, se ha eliminado o pertenece a otra cuenta.
portal-not-ready = El documento aún no está listo. Inténtelo de nuevo en unos minutos.
portal-bad-form = El formulario estaba incompleto o no era válido. Vuelva atrás e inténtelo de nuevo.
portal-form-too-large = El texto supera el límite de 2 MB. Adjúntelo como archivo.
portal-cross-site = La solicitud procedía de otro sitio web y se ha ignorado.
portal-unavailable = El servicio no está disponible temporalmente. Inténtelo de nuevo en unos minutos.
