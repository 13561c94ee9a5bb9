### The delivery certificate, in Spanish. Machine-written; no native speaker has read it.

certificate-title = Certificado de un correo electrónico certificado
certificate-issued-for = Emitido por { $provider } para { $customer }
certificate-recipient-copy = Copia para el destinatario
certificate-code-points =
    Los caracteres que faltan en las fuentes se imprimen como puntos de código Unicode, con la forma [U+…].
certificate-continued = Cómo verificar este certificado: véase la página siguiente
certificate-page = Página { $page } de { $pages }

## Outcomes: heading, sentence, and the label of the recorded time

certificate-posted-heading = Firmado y con sello de tiempo
certificate-posted =
    Este correo firmado de { $from } a { $to } existía en la fecha indicada abajo. Eso no prueba que se enviara.
certificate-posted-time = Existía a más tardar
certificate-released-heading = Entregado
certificate-released =
    { $to } aceptó este correo de { $from } dentro del plazo, según un acuse de recibo firmado en nombre del
    destinatario.
certificate-released-time = Aceptado
certificate-refused-heading = Rechazado
certificate-refused =
    { $to } rechazó este correo de { $from }, según un rechazo firmado en nombre del destinatario. Los servidores no lo
    desbloquearán.
certificate-refused-time = Rechazado
certificate-expired-heading = No aceptado a tiempo
certificate-expired =
    No se registró ninguna aceptación de este correo de { $from } a { $to } dentro del plazo. Los servidores no lo
    desbloquearán.
certificate-expired-time = Vencido
certificate-withdrawn-heading = Retirado
certificate-withdrawn =
    Este correo de { $from } a { $to } se retiró antes de ser aceptado. Los servidores no lo desbloquearán.
certificate-withdrawn-time = Retirado
certificate-undeliverable-heading = Retirado por entrega imposible
certificate-undeliverable =
    Este correo de { $from } a { $to } se retiró. El proveedor del remitente declara que no se pudo entregar.
certificate-undeliverable-time = Retirado
certificate-lead-sender =
    Esto se basa en los servidores de «{ $cluster }» y en «{ $authority }», que identificó al remitente.
certificate-lead-relies =
    Esto se basa en «{ $authority }», que identificó al destinatario. Ningún segundo proveedor lo ha confirmado.
certificate-lead-confirmed = Confirmado por «{ $authority }», como segundo proveedor.
certificate-discloses-heading = Este archivo revela la carta
certificate-discloses = Quien lo reciba, también el destinatario, puede leer la carta sin aceptarla.

## What the cluster proves

certificate-proved = Probado por los servidores de certificación
certificate-proof-details = Detalles de la prueba
certificate-number = Número de envío
certificate-from = De
certificate-to = Para
certificate-deadline = Plazo
certificate-created = Sellado
certificate-created-value = { $time } (según el reloj del remitente)
certificate-recipient = Destinatario identificado por
certificate-sender = Remitente identificado por
certificate-certified = { $authority }, que certificó la clave de firma de { $address }
certificate-nobody = nadie: esta prueba no contiene ninguna firma del destinatario
certificate-decided-by = Decidido por
certificate-confirmed-by = Sello de tiempo de
certificate-servers = { $names }: { $count } de los { $members } servidores de «{ $cluster }»
certificate-exchange = Intercambio
certificate-cluster = Clúster
certificate-times-utc = Todas las horas están en UTC. La hora local puede ser distinta.
certificate-times-local = Zona horaria, salvo que se indique otra: { $zone }.
certificate-relies = Los servicios de identificación (autoridades de certificación, AC) de esta prueba
certificate-ca-powers = Qué puede hacer esta AC
certificate-ca-as-sender = Su operador podría haber firmado en nombre del remitente.
certificate-ca-as-recipient = Su operador podría haber firmado en nombre del destinatario.
certificate-ca-states = Qué declara esta AC
certificate-ca-authenticated = Autenticó al destinatario con { $method }.
certificate-ca-any = Puede certificar cualquier dirección.
certificate-ca-only = Solo puede certificar { $domains }.
certificate-ca-only-more = Solo puede certificar ciertos dominios: { $domain } y { $count } más.
certificate-ca-only-some = Solo puede certificar ciertos dominios ({ $count } en total).
certificate-ca-fingerprint = Su huella digital
certificate-caution = Atención
certificate-ca-bypassed =
    Los servidores conocen un servicio de identificación específico para { $domain }, que no se utilizó.
certificate-ca-same =
    Un solo servicio de identificación identificó a ambas partes. Su operador podría haber creado esta prueba por sí
    solo.
certificate-confirmer = Confirmado por
certificate-confirmer-value =
    { $authority }, que declara haber comprobado el buzón del destinatario y recibido la misma respuesta el { $time }

## The content

certificate-content = El correo que firmó el remitente
certificate-subject = Asunto
certificate-message-id = Message-ID
certificate-attachment = Adjunto
certificate-attachment-value = { $name } ({ $bytes } bytes)
certificate-unnamed = sin nombre
certificate-attachments = Adjuntos
certificate-no-attachments = ninguno
certificate-unlisted-attachments = no figuran, porque el mensaje tiene demasiadas partes o están demasiado anidadas
certificate-more-attachments = { $count } más, que no figuran aquí

## The provider's word

certificate-stated = Declarado por el proveedor, no probado por los servidores
certificate-stated-subject = (según el remitente; no probado) { $subject }
certificate-event-proved = { $event } (probado arriba)
certificate-event-submitted = Recibido del remitente
certificate-event-invitation-sent = Invitación entregada al servidor de correo
certificate-event-link-sent = Invitación enviada solo como enlace, sin el mensaje sellado
certificate-event-server-accepted = Invitación aceptada por el servidor de correo del destinatario
certificate-event-invitation-relayed =
    Invitación aceptada por el siguiente servidor (no consta que sea del destinatario)
certificate-event-invitation-filtered = Invitación con adjunto rechazada
certificate-event-provider-refused = Un servidor rechazó los mensajes del proveedor
certificate-event-invitation-held = Invitación notificada como retenida por un filtro
certificate-event-forwarding-failed = Invitación devuelta en una dirección de reenvío
certificate-event-reminder-bounced = Recordatorio o invitación posterior devueltos
certificate-event-reply-received = Respuesta a la invitación recibida (autor no verificado)
certificate-event-report-received = Recibido un informe de entrega no interpretable
certificate-event-code-failed = No se pudo entregar el código por correo electrónico
certificate-event-sms-failed = Problema al enviar el código por SMS
certificate-event-login-failed = Error en el inicio de sesión requerido
certificate-event-confirmer-failed = Error en la confirmación del segundo proveedor
certificate-event-answer-failed = No se pudo registrar la respuesta del destinatario
certificate-event-outage = Interrupción del servicio
certificate-event-outage-corrected = Declaración retirada: interrupción del servicio
certificate-event-records-lost = Registros del proveedor perdidos
certificate-event-undecidable = Aceptación ya imposible por motivos técnicos
certificate-event-link-disabled = Enlace del destinatario desactivado por el proveedor
certificate-event-provider-withdrew = Retirada solicitada por el proveedor
certificate-event-content-erased = Contenido borrado por el proveedor
certificate-event-invitation-late = Invitación enviada con retraso, lo que redujo el plazo de respuesta
certificate-event-invitation-unsent = Invitación no enviada dentro del plazo
certificate-event-invitation-unconfirmed = No consta si se envió la invitación
certificate-event-page-failed = La página del destinatario mostró un error técnico
certificate-event-mail-unavailable = La copia del correo del proveedor faltaba o estaba dañada
certificate-event-chose-to-accept = El destinatario eligió aceptar
certificate-event-chose-to-decline = El destinatario eligió rechazar
certificate-event-confirmation-awaited = Respuesta pendiente de confirmación por un segundo proveedor
certificate-event-display-failed = No se pudo mostrar el correo aceptado
certificate-event-displayed = Se mostró el correo aceptado
certificate-event-notice-failed = No se pudo entregar al destinatario el aviso de aceptación
certificate-event-until = { $event } hasta el { $until }
certificate-timeline = Cronología
certificate-see-details = Véase la cronología al final
certificate-obstacle-outage =
    Según el proveedor, su servicio estuvo interrumpido desde el { $from } hasta el { $until }.
certificate-obstacle-outages = No fue la única interrupción.
certificate-obstacle-outage-corrected = El proveedor ha rectificado una declaración anterior sobre una interrupción.
certificate-obstacle-records-lost = Según el proveedor, se han perdido sus registros de parte de este periodo.
certificate-obstacle-undecidable = Según el proveedor, dejó de admitir respuestas por motivos técnicos.
certificate-obstacle-link-disabled =
    Según el proveedor, desactivó el enlace del destinatario antes de que venciera el plazo, lo que pudo impedir una
    respuesta.
certificate-obstacle-provider-withdrew = Según el proveedor, él mismo solicitó la retirada.
certificate-obstacle-late = Según el proveedor, la invitación se envió con retraso, lo que redujo el plazo de respuesta.
certificate-obstacle-unsent = Según el proveedor, la invitación no pudo enviarse dentro del plazo.
certificate-obstacle-unconfirmed =
    Según el proveedor, no sabe si envió la invitación, por lo que es posible que el destinatario nunca haya tenido
    noticia de este correo.
certificate-obstacle-delayed =
    Según el proveedor, la invitación se retrasó y no se notificó su entrega a tiempo. Es posible que el destinatario no
    supiera de este correo.
certificate-obstacle-bounced =
    Según el proveedor, la invitación fue devuelta por no poder entregarse. Es posible que el destinatario no supiera de
    este correo.
certificate-obstacle-blocked =
    Según el proveedor, un servidor de correo rechazó o retuvo la invitación. Es posible que el destinatario no supiera
    de este correo.
certificate-obstacle-mail =
    Según el proveedor, su copia del correo faltaba o estaba dañada, lo que pudo impedir una respuesta.
certificate-obstacle-accept = Según el proveedor, el destinatario eligió aceptar, pero esa respuesta no se completó.
certificate-obstacle-decline = Según el proveedor, el destinatario eligió rechazar, pero esa respuesta no se completó.
certificate-obstacle-unrecorded =
    Según el proveedor, no tiene registro de esta respuesta, firmada con una clave certificada por una de sus propias
    AC.
certificate-obstacle-display =
    Según el proveedor, un fallo técnico impidió mostrar el correo aceptado. Véanse sus declaraciones.
certificate-obstacle =
    Según el proveedor, un intento de responder encontró un obstáculo técnico. Véanse sus declaraciones.
certificate-event-invitation-bounced = Invitación devuelta
certificate-event-invitation-delayed = Invitación retrasada
certificate-event-authenticated = Destinatario autenticado
certificate-event-reminder-sent = Recordatorio enviado
certificate-event-code-sent = Código enviado por correo
certificate-event-sms-code-sent = Código entregado al servicio de SMS
certificate-more-events = Otros { $count } eventos no figuran aquí
certificate-authenticated = Destinatario autenticado con
certificate-method-email-code = el enlace de la invitación y un código enviado al mismo buzón
certificate-method-passphrase = el acceso al buzón y una frase de contraseña del remitente
certificate-method-sms-code = el acceso al buzón y un código enviado por SMS
certificate-method-openid-connect = el acceso al buzón y un inicio de sesión con OpenID Connect
certificate-method-program = una clave de API: respondió un programa, no una persona
certificate-verified-name = Nombre verificado
certificate-reference = Referencia del remitente
certificate-content-proof = Prueba del contenido
certificate-content-in-opening =
    No está en este archivo. Se necesita además el archivo .opening del remitente o un certificado que contenga la
    carta.
certificate-content-in-sealed-mail =
    Demasiado grande para este archivo. Se necesita además el correo cifrado (el archivo .fairpost).
certificate-letter-digest = SHA-256 de la carta
certificate-sender-key = Clave del remitente
certificate-recipient-key = Clave del destinatario
certificate-key-held = custodiada por el proveedor
certificate-operators = Servidores operados por
certificate-operators-unnamed = no consta: pregunte al proveedor
certificate-published = ID del clúster publicado en

## Limits

certificate-not-proved = Lo que no prueba
certificate-not-read = que alguien haya leído el correo o esté de acuerdo con él
certificate-not-known = que el destinatario conociera el contenido
certificate-not-who = qué persona respondió ni quién tenía la clave de firma: solo se certifica una dirección
certificate-not-confirmer = que el certificado del proveedor que confirma no estuviera revocado
certificate-not-owners = que los servidores y los servicios de identificación tengan propietarios distintos
certificate-not-silence =
    por qué no se registró una respuesta, ni que el destinatario pudiera acceder siempre al servicio
certificate-not-sent = que el correo se enviara o llegara
certificate-not-arrived = que el correo llegara al buzón del destinatario
certificate-not-why = quién retiró el correo y por qué: es una declaración del proveedor
certificate-not-opened = que el correo sellado habría mostrado este contenido: solo se prueba que el remitente lo firmó

## Embedded files

certificate-inside = Qué contiene
certificate-attached = Adjuntos a este archivo: { $files }.
certificate-file-proof = la prueba
certificate-file-posting = la prueba de depósito
certificate-file-mail = el correo sellado
certificate-file-opening = el correo con la apertura de su compromiso
certificate-mail-absent = El correo no está incluido.
certificate-mail-readable = Quien tenga este archivo puede leer el correo.
certificate-mail-shown = La página de verificación muestra e imprime el texto del correo.
certificate-mail-locked = Este archivo no abre el correo.

## Verification

certificate-check = Cómo verificarlo
certificate-unsealed =
    Esta página es solo un resumen, y cualquiera podría imprimir una igual. Lo que cuenta es la prueba incluida en este
    archivo.
certificate-sealed =
    Este archivo se emitió con un sello electrónico, que muestran los lectores de PDF. Si falta o está roto, cualquiera
    pudo modificar estas páginas. La prueba no depende de él. Una copia impresa no contiene ninguno de los dos.
certificate-check-page = Arrastre este archivo a la página de verificación de Fairpost, que no sube nada:
certificate-check-command =
    Cualquiera puede verificar la prueba sin conexión, con la página de verificación de Fairpost (verify.html) o el
    programa libre fairpost:
certificate-check-trust =
    El archivo cluster.trust indica de qué servidores se trata. Pídalo a sus operadores o a alguien de su confianza, no
    a quien le dio este certificado.
certificate-help = Ayuda

## Dates. The lists begin with Monday and January

certificate-moment = { $weekday }, { $day } de { $month } de { $year }, { $time } { $zone }
certificate-day = { $day } de { $month } de { $year }
certificate-clock = { $time } { $zone }
certificate-weekdays = lunes martes miércoles jueves viernes sábado domingo
certificate-months = enero febrero marzo abril mayo junio julio agosto septiembre octubre noviembre diciembre
