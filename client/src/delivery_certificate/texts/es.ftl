### The delivery certificate, in Spanish. Machine-written; no native speaker has read it.

certificate-title = Certificado de un correo electrónico certificado
certificate-issued-for = Enviado a través de { $provider } para { $customer }
certificate-recipient-copy = Copia para el destinatario
certificate-page = Página { $page } de { $pages }

## Outcomes: heading, sentence, and the label of the recorded time

certificate-posted-heading = Depositado
certificate-posted = { $from } depositó este correo para { $to }. Este certificado no indica su resultado.
certificate-posted-time = Depositado a más tardar
certificate-released-heading = Entregado
certificate-released = { $to } aceptó este correo de { $from } dentro del plazo y firmó un acuse de recibo.
certificate-released-time = Aceptado
certificate-refused-heading = Rechazado
certificate-refused = { $to } rechazó este correo de { $from } y firmó el rechazo. Nadie podrá abrir el correo sellado.
certificate-refused-time = Rechazado
certificate-expired-heading = No aceptado a tiempo
certificate-expired =
    No se registró ninguna aceptación de este correo de { $from } a { $to } dentro del plazo. Nadie podrá abrir el
    correo sellado.
certificate-expired-time = Vencido
certificate-withdrawn-heading = Retirado
certificate-withdrawn =
    Este correo de { $from } a { $to } se retiró antes de ser aceptado. Nadie podrá abrir el correo sellado.
certificate-withdrawn-time = Retirado
certificate-undeliverable-heading = Retirado por entrega imposible
certificate-undeliverable =
    El proveedor del remitente retiró este correo de { $from } a { $to } porque no se pudo entregar. Nadie podrá abrir
    el correo sellado.
certificate-undeliverable-time = Retirado

## What the cluster proves

certificate-proved = Probado por el clúster
certificate-from = De
certificate-to = Para
certificate-deadline = Plazo
certificate-created = Sellado
certificate-created-value = { $time } (según el reloj del remitente)
certificate-recipient = Destinatario identificado por
certificate-sender = Remitente identificado por
certificate-certified = { $authority }, que certificó la clave de firma de { $address }
certificate-nobody = nadie: el destinatario no firmó nada
certificate-decided-by = Decidido por
certificate-confirmed-by = Confirmado por
certificate-servers = { $names }: { $count } de los { $members } servidores independientes de «{ $cluster }»
certificate-exchange = Intercambio
certificate-cluster = Clúster
certificate-times-utc = Todas las horas están en UTC. La hora local puede ser distinta.
certificate-times-local = Todas las horas están en la zona horaria { $zone }.

## The content

certificate-content = El correo que firmó el remitente
certificate-subject = Asunto
certificate-message-id = Message-ID
certificate-attachment = Adjunto
certificate-attachment-value = { $name } ({ $bytes } bytes)
certificate-unnamed = sin nombre
certificate-attachments = Adjuntos
certificate-no-attachments = ninguno
certificate-more-attachments = { $count } más, que no figuran aquí

## The provider's word

certificate-stated = Declarado por el proveedor, no probado por el clúster
certificate-stated-subject = (según el remitente; no probado) { $subject }
certificate-event-proved = { $event } (probado arriba)
certificate-event-submitted = Recibido del remitente
certificate-event-invitation-sent = Invitación entregada al servidor de correo
certificate-event-invitation-bounced = Invitación devuelta
certificate-event-invitation-delayed = Invitación retrasada
certificate-event-authenticated = Destinatario autenticado
certificate-event-reminder-sent = Recordatorio enviado
certificate-event-code-sent = Código enviado por correo
certificate-event-sms-code-sent = Código enviado por SMS
certificate-more-events = Otros { $count } eventos no figuran aquí
certificate-authenticated = Destinatario autenticado con
certificate-method-email-code = el enlace de la invitación y un código enviado al mismo buzón
certificate-method-passphrase = el acceso al buzón y una frase de contraseña del remitente
certificate-method-sms-code = el acceso al buzón y un código enviado por SMS
certificate-method-openid-connect = el acceso al buzón y un inicio de sesión con OpenID Connect
certificate-verified-name = Nombre verificado

## Limits

certificate-not-proved = Lo que no prueba
certificate-not-read = que alguien haya leído el correo o esté de acuerdo con él
certificate-not-known = que el destinatario conociera el contenido: nadie podía abrir el correo
certificate-not-who =
    quién estaba ante el ordenador del destinatario: la autoridad indicada garantiza que la clave de firma pertenece a
    la dirección
certificate-not-sent = que el correo se enviara o llegara
certificate-not-arrived = que el correo llegara al buzón del destinatario
certificate-not-why = quién retiró el correo y por qué: es una declaración del proveedor
certificate-not-opened =
    que el correo sellado habría mostrado este contenido: la apertura solo prueba que el remitente se comprometió con él

## Embedded files

certificate-inside = Qué contiene
certificate-attached = Adjuntos a este archivo: { $files }.
certificate-file-proof = la prueba
certificate-file-posting = la prueba de depósito
certificate-file-mail = el correo sellado
certificate-file-opening = el correo con la apertura de su compromiso
certificate-mail-absent = El correo no está incluido.
certificate-mail-readable = Quien tenga este archivo puede leer el correo.
certificate-mail-locked = Este archivo no abre el correo.
certificate-mail-pending = No se lo dé al destinatario, que podría leer el correo sin aceptarlo.

## Verification

certificate-check = Cómo verificarlo
certificate-unsealed =
    Esta página es solo un resumen, y cualquiera podría imprimir una igual. Lo que cuenta es la prueba incluida en este
    archivo.
certificate-sealed =
    Este archivo lleva el sello electrónico de su emisor, que muestran los lectores de PDF. El sello es la palabra del
    emisor; la prueba no depende de él. Una copia impresa no contiene ninguno de los dos.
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
certificate-weekdays = lunes martes miércoles jueves viernes sábado domingo
certificate-months = enero febrero marzo abril mayo junio julio agosto septiembre octubre noviembre diciembre
