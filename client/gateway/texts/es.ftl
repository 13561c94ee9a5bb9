### Spanish. Machine-written: no native speaker has read it yet.

## Names, dates and labels

language-name = Español
service-name = Correo certificado
date = { $day } de { $month } de { $year }, { $time } ({ $zone })
day = { $day } de { $month } de { $year }
month-1 = enero
month-2 = febrero
month-3 = marzo
month-4 = abril
month-5 = mayo
month-6 = junio
month-7 = julio
month-8 = agosto
month-9 = septiembre
month-10 = octubre
month-11 = noviembre
month-12 = diciembre
in-days = { $count ->
    [one] en { $count } día
   *[other] en { $count } días
}
in-hours = { $count ->
    [one] en { $count } hora
   *[other] en { $count } horas
}
in-minutes = { $count ->
    [one] en { $count } minuto
   *[other] en { $count } minutos
}
label-from = De
label-to = Para
label-copy = Copia a
label-sent = Enviado
label-until = Se puede aceptar hasta
label-number = Número de envío
label-languages = Idioma
label-help = Ayuda
label-privacy = Privacidad
label-legal = Aviso legal
label-provider = Servicio de correo certificado de { $provider }
label-verified = dirección verificada

## The invitation, reminders and the code mail

invitation-subject = Correo certificado de { $sender }
invitation-page = Puede consultarlo en esta página:
invitation-looking =
    Abrir la página no supone acuse de recibo. En ella se indican el remitente y los efectos de la aceptación.
invitation-decline = También puede rechazar allí el correo o dejar que venza el plazo.
invitation-program =
    Puede abrirlo con el servicio de correo certificado de su proveedor. Si utiliza el programa fairpost, guarde el
    adjunto y ejecute:
invitation-late = Esto no supone acuse de recibo. Vencido el plazo, el correo ya no podrá aceptarse.
invitation-what = { $sender } le ha enviado un correo certificado. Podrá leerlo cuando haya confirmado su recepción.
invitation-among = Carta { $number } de { $total }. Cada una se acepta por separado.
invitation-button = Ver el correo certificado
invitation-safety = Nunca le pediremos la contraseña de su buzón ni ningún pago.
invitation-attachment =
    El adjunto message.fairpost es el propio correo, cifrado. No necesita abrirlo. Consérvelo: permite comprobar más
    adelante que no se ha modificado nada.
reminder-subject = Recordatorio: correo certificado de { $sender }
reminder-title = Tiene un correo certificado pendiente
reminder-what = Todavía no ha aceptado ni rechazado el correo certificado de { $sender }.
reminder-earlier = Para responder, abra nuestro mensaje anterior «{ $subject }».
answer-accepted-subject = Ha aceptado el correo certificado de { $sender }
answer-accepted =
    Su aceptación del correo certificado de { $sender } ha quedado registrada y el remitente recibe la prueba. Cuenta
    desde el momento indicado abajo, aunque la página mostrara un error. Si aún no ha leído el correo, hágalo ahora.
answer-unrecorded =
    No tenemos registro de su visita a nuestras páginas. Si no aceptó este correo, comuníqueselo al remitente y a
    nuestro servicio de asistencia.
answer-readable-until = Disponible hasta el
answer-reply = Una respuesta llega a { $address } como correo ordinario, sin prueba de entrega.
answer-unfinished-subject = Complete su respuesta al correo certificado de { $sender }
answer-unfinished =
    Empezó a responder al correo certificado de { $sender }, pero no nos consta que su respuesta se completara. Abra de
    nuevo la página y termine allí antes del plazo, aunque un segundo proveedor ya haya confirmado su respuesta.
code-mail-subject = Su código para el correo de { $sender }
code-mail-code = Su código:
code-mail-where = Introduzca el código en esta página:
code-mail-validity = El código es válido durante 15 minutos, para el correo certificado de { $sender }.
code-mail-warning =
    Si no ha solicitado un código, puede ignorar este mensaje. No comparta el código: permite aceptar el correo en su
    nombre.

## The recipient's pages

look-title = Tiene un correo certificado
look-meaning = Qué significa aceptar
look-you-read = Puede leer el correo de inmediato, guardarlo o recibirlo en su buzón.
look-sender-proves = { $sender } recibe una prueba de su aceptación, con fecha y hora. La aceptación es definitiva.
look-nothing-yet = Abrir esta página no supone acuse de recibo. También puede rechazar el correo.
look-otherwise = Si no responde dentro del plazo, el correo ya no podrá abrirse y se notificará a { $sender }.
look-accepted = Ha aceptado este correo
look-read-again = Para volver a leerlo, verifique su dirección de correo con un código.
look-late = El plazo para aceptar este correo ha terminado
look-late-help =
    El plazo venció el { $until }. Si aceptó el correo a tiempo y no obtuvo confirmación, solicite un código para
    comprobar su estado.
look-sealed = Descargar el correo cifrado
look-sealed-help = No necesita este archivo para leer el correo. Permite comprobar más adelante que no se ha modificado.
code-first = Verifique su dirección de correo
code-why = Enviaremos un código de seis cifras a { $recipient }. Solicitarlo no supone aceptar el correo.
code-send = Enviarme el código
code-second = Introduzca el código
code-label = Código del mensaje (seis cifras)
code-hint = Lo hemos enviado a { $recipient }. Es válido hasta las { $time }.
code-accept = Aceptar y leer el correo
code-read = Leer el correo
code-ask = Comprobar
code-decline = Rechazar el correo
code-missed = El mensaje puede tardar unos minutos. Revise también la carpeta de correo no deseado.
code-again = Reenviar el código
code-missing = Introduzca las seis cifras que figuran en nuestro mensaje.
code-wrong = Código incorrecto. Intentos restantes: { $left }.
code-old = El código ha caducado. Solicite uno nuevo.
code-closed =
    Tras diez intentos fallidos, el acceso está bloqueado hasta las { $time }. Solicite entonces un código nuevo. Si los
    intentos no fueron suyos, otra persona conoce el enlace de esta página. El correo no puede leerse ni aceptarse sin
    un código de su buzón.
code-too-many =
    Se han enviado cinco códigos en una hora. Use el de nuestro último mensaje o pida otro después de las { $time }.
code-bounced =
    No se pudo entregar a { $recipient } el mensaje con el código. Compruebe que su buzón tiene espacio y admite
    nuestros mensajes, y pida un código nuevo.
code-unsent = No se ha podido enviar el código. Inténtelo de nuevo en unos minutos.
decline-title = ¿Rechazar este correo definitivamente?
decline-meaning = Nunca podrá leerlo, y { $sender } recibirá una prueba de que lo ha rechazado. No se puede deshacer.
decline-sure = Sí, rechazarlo definitivamente
decline-back = No, volver
decline-late-title = Este correo ya no se puede rechazar
decline-late =
    Ya lo había aceptado, quizá en otra ventana. La aceptación es definitiva, por lo que el rechazo no tiene efecto.
end-expired-title = Este correo ya no se puede abrir
end-expired =
    No se aceptó dentro del plazo, que venció el { $until }. Si lo necesita, pida a { $sender } que lo envíe de nuevo.
end-undecidable-title = Este correo ya no se puede aceptar
end-undecidable =
    Los servidores que certifican las entregas ya no pueden tramitarlo. No se debe a usted. Para que pueda leerlo,
    { $sender } tiene que enviarlo de nuevo.
end-withdrawn-title = Este correo fue retirado
end-withdrawn =
    El correo de { $sender } fue retirado antes de ser aceptado. Ya no se puede abrir y usted no tiene que hacer nada.
end-undeliverable-title = Este correo no se pudo entregar
end-undeliverable =
    Un servidor de correo informó de que la invitación no le llegó, por lo que el correo se retiró automáticamente. Ya
    no se puede abrir. Si lo necesita, pida a { $sender } que lo envíe de nuevo.
end-refused-title = Ha rechazado este correo
end-refused =
    Ya no se puede abrir, y { $sender } tiene una prueba de que lo rechazó. Si finalmente lo necesita, pida a
    { $sender } que lo envíe de nuevo.
copy-link = Descargar su certificado (PDF)
copy-help = Acredita el resultado del envío, con fecha y hora, y puede verificarse de forma independiente.
copy-later-title = El certificado aún no está listo
copy-later = Inténtelo de nuevo en unos minutos.
lost-title = Solicite de nuevo su enlace
lost-help = Si no encuentra la invitación a un correo certificado, introduzca la dirección a la que se envió.
lost-label = Su dirección de correo
lost-send = Enviarme el enlace
lost-invalid = Introduzca una dirección de correo válida.
lost-sent-title = Revise su buzón
lost-sent =
    Si hay correos certificados para esta dirección, recibirá los enlaces en unos minutos. Los enviamos como máximo una
    vez por hora. Revise también la carpeta de correo no deseado.
lost-mail-subject = Enlaces a sus correos certificados
lost-mail-entry = De { $sender }, enviado el { $sent }:
lost-mail-note = Estos enlaces se solicitaron para su dirección y solo se le han enviado a usted.

## The second factor

factor-title = Confirme su identidad
factor-continue = Continuar
factor-closed = Ha habido diez intentos fallidos. Para proteger su correo, podrá volver a intentarlo a las { $time }.
factor-passphrase = También necesita una frase de acceso, que { $sender } le comunica por separado.
factor-passphrase-label = Frase de acceso
factor-passphrase-wrong = La frase de acceso no es correcta. Intentos restantes: { $left }.
factor-sms = También necesita un código que enviamos por SMS a su número terminado en { $digits }.
factor-sms-label = Código del SMS (seis cifras)
factor-sms-again = Enviar otro SMS
factor-sms-missing = Introduzca las seis cifras del SMS.
factor-sms-wrong = Código incorrecto. Intentos restantes: { $left }.
factor-sms-too-many = Se han enviado cinco SMS en una hora. Use el último o pida otro después de las { $time }.
factor-sms-unsent = No se ha podido enviar el SMS. Inténtelo de nuevo en unos minutos.
factor-sms-text = { $code } es su código para el correo certificado de { $sender }. No lo comparta.
factor-login = También debe iniciar sesión con { $service }.
factor-login-button = Iniciar sesión con { $service }
factor-login-done = Ha iniciado sesión como { $name }. El correo todavía no está aceptado.
factor-login-unavailable = { $service } no está disponible en este momento. Inténtelo de nuevo en unos minutos.
factor-login-fault =
    No es posible iniciar sesión con { $service } por una incidencia de nuestro servicio. Su cuenta no es la causa.
    Inténtelo más tarde. Si el plazo está por vencer, contacte con { $sender }.
factor-login-invalid = El inicio de sesión se canceló, caducó o no se pudo verificar. Vuelva a iniciar sesión.
factor-login-other-person =
    Esta cuenta no coincide con los datos indicados por { $sender }. Utilice la cuenta del destinatario o pida a
    { $sender } que los revise.
confirm-notice = Un segundo proveedor, { $provider }, le pedirá por correo que confirme su respuesta.
confirm-title = Confirme su respuesta
confirm-waiting =
    Su respuesta aún no está confirmada. { $provider } ha enviado un correo a { $recipient }. Abra el enlace que
    contiene y confirme allí su respuesta. Después vuelva a esta página para terminar.
confirm-again = Reenviar el correo
confirm-unavailable =
    { $provider } no puede confirmar su respuesta en este momento, por lo que no se ha registrado. Inténtelo más tarde.
    Si el plazo está por vencer, contacte con { $sender }.
confirm-differs-declined =
    Según { $provider }, usted rechazó este correo, por lo que no puede aceptarse aquí. Si desea leerlo, pida a
    { $sender } que lo envíe de nuevo.
confirm-differs-accepted =
    Según { $provider }, usted aceptó este correo, por lo que no puede rechazarse aquí. Puede aceptarlo o dejar que
    venza.
confirm-mail-subject = Confirme su respuesta al correo certificado de { $sender }
confirm-why =
    El proveedor de { $sender } nos ha pedido a nosotros, { $provider }, que confirmemos si usted acepta o rechaza este
    correo certificado. No tenemos su contenido.
confirm-mail-where = Introduzca el código en esta página:
confirm-mail-warning =
    El código es válido durante 15 minutos. No comparta el enlace ni el código, ni siquiera con el proveedor del
    remitente. Si no acaba de responder a este correo certificado, ignore este mensaje.
confirm-final = Su respuesta formará parte de la prueba del remitente y no podrá modificarse.
confirm-code-label = Código del correo de { $provider }
confirm-code-old =
    Este código ha caducado. Solicite un nuevo correo en la página en la que respondió al correo certificado.
confirm-accept = Aceptar el correo
confirm-done-title = Queda un paso
confirm-done-accepted = Hemos confirmado que usted acepta este correo.
confirm-done-declined = Hemos confirmado que usted rechaza este correo.
confirm-done-next =
    Vuelva a la página en la que respondió primero y termine allí antes del plazo. Si la ha cerrado, use el enlace de la
    invitación de { $sender }.

## The opened mail

read-no-subject = (sin asunto)
read-remote-pictures = Las imágenes externas se han bloqueado para proteger su privacidad.
read-links = Los enlaces del texto llevan a:
read-cut = El texto es muy largo y solo se muestra el principio. Descargue el correo completo para leerlo todo.
read-empty = El correo no tiene texto.
read-unreadable = Este correo no se puede mostrar aquí. Descárguelo y ábralo con su programa de correo.
read-files = Adjuntos
read-file = Adjunto { $number }
read-forwarded = Mensaje reenviado
read-incomplete = Esta página no muestra todo el contenido del correo.
read-encrypted = Parte del contenido está cifrado (S/MIME o PGP). Ábralo con el programa de correo que tiene su clave.
read-wrapper = Parte del contenido está en un formato que no se pudo abrir aquí.
read-styles = Parte del formato no se muestra, lo que puede cambiar el sentido del texto.
read-pictures = Algunas imágenes no se pueden mostrar en el texto. Las que están adjuntas aparecen abajo.
read-embedded = Los formularios, vídeos y otros contenidos incrustados no funcionan aquí.
read-text-pictures = Imágenes del texto:
read-sources = Otras versiones del contenido:
read-version-file = Otra versión
read-picture-file = Imagen { $number }
read-event = Cita
read-event-cancelled = Cita cancelada
read-event-start = Inicio
read-event-end = Fin
read-event-place = Lugar
read-event-organizer = Organizador
read-event-recurring = Esta cita se repite. El archivo de calendario contiene todas las fechas.
read-time-later = La hora figura en su certificado.
read-reply = Responder por correo ordinario
read-keep = Conservar el correo
read-whole = Descargar el correo completo
read-whole-help = Archivo .eml, que puede abrir con su programa de correo.
read-deliver = Entregarlo en mi buzón
read-deliver-help = Lo enviamos a { $recipient } como un correo normal, con todos los adjuntos.
read-delivered-title = El correo está en camino
read-delivered = Estará en el buzón de { $recipient } en un momento.
read-undelivered-title = No se pudo enviar el correo
read-undelivered = Sigue disponible aquí. Descárguelo o inténtelo de nuevo en unos minutos.
read-leave = Cerrar el correo
read-leave-help = Si utiliza un equipo compartido, cierre el correo al terminar.
read-left-title = El correo está cerrado
read-left = Para volver a leerlo, abra el enlace de su mensaje.
read-to-mail = Volver al correo
read-preparing-title = Estamos preparando su correo
read-preparing =
    Descifrar un correo de gran tamaño puede llevar unos minutos. Esta página se actualizará automáticamente.

## Error pages

fault-no-mail-title = Este enlace no es válido o ha caducado
fault-no-mail =
    Compruebe que ha utilizado el enlace completo de la invitación. Los correos están disponibles por tiempo limitado.
    Si es necesario, pida al remitente que lo envíe de nuevo.
fault-later-title = El servicio no está disponible temporalmente
fault-later =
    No hemos podido confirmar el registro de su respuesta. Inténtelo de nuevo. Solo se tendrá en cuenta una vez.
fault-try-again = Intentar de nuevo
fault-undecided-title = Su respuesta se está procesando
fault-undecided = Estamos comprobando si llegó dentro del plazo. Inténtelo de nuevo en unos minutos.
fault-identify-title = Verifique de nuevo su dirección de correo
fault-identify =
    La sesión dura una hora. Solicite un código nuevo. Si acaba de introducir uno, permita las cookies de este sitio.
fault-elsewhere-title = La solicitud no se ha procesado
fault-elsewhere = La solicitud procedía de otro sitio web. Abra el enlace de su correo y continúe desde allí.
fault-certificate-rejected-title = No se puede responder a este correo
fault-certificate-rejected =
    Un certificado necesario fue revocado o ya no es válido, por lo que su respuesta no puede registrarse. Pida a
    { $sender } que envíe el correo de nuevo.
fault-foreign-key-title = Este correo no se puede abrir aquí
fault-foreign-key =
    Está cifrado para una clave suya que este servicio no tiene. Abra el adjunto de la invitación con el programa
    fairpost o pida a { $sender } que envíe el correo de nuevo.
fault-storage-title = En este momento no podemos abrir este correo
fault-storage =
    La causa es un fallo de nuestro servicio. Su enlace es correcto. Inténtelo más tarde o pida a { $sender } que envíe
    de nuevo el correo.
fault-ours-title = Se ha producido un error técnico
fault-ours = Inténtelo de nuevo en unos minutos. Si el problema persiste, diríjase al contacto de ayuda indicado abajo.
fault-fraud-title = El contenido de este correo no coincide con su firma
fault-fraud =
    El contenido cifrado difiere de lo que firmó { $sender }, por lo que no puede mostrarse. Solicite una aclaración a
    { $sender }.
fault-fraud-proof-title = Conserve la prueba
fault-fraud-proof =
    Guarde ambos archivos. Con ellos cualquiera puede comprobar lo que hizo { $sender }, incluso sin esta página, con
    el programa fairpost:
fault-back = Volver al correo
fault-login-title = Este inicio de sesión ya no es válido
fault-login = Ha caducado o ya se ha utilizado. Vuelva a empezar desde el enlace de la invitación.

## Notifications to the sender

outcome-sent = Enviado
outcome-certificate = Certificado
outcome-posted = Prueba de envío
outcome-accepted = Aceptado
outcome-refused = Rechazado
outcome-expired = No aceptado a tiempo
outcome-withdrawn = Retirado
outcome-undeliverable = No entregable
outcome-delayed = Retrasado
outcome-reply = Respuesta automática
outcome-lost = Registros perdidos
outcome-undecidable = Debe enviarse de nuevo
outcome-problem = Problema de entrega
notify-sent = Su correo certificado a { $recipient } está sellado y en camino.
notify-sent-until = Se puede aceptar hasta el { $until }. Le comunicaremos el resultado.
notify-accepted = { $recipient } ha aceptado su correo certificado: { $decided }.
notify-unrecorded =
    No tenemos registro de esta respuesta, firmada con una clave certificada por nuestro servicio. Por ello no podemos
    confirmar cómo se identificó al destinatario.
notify-refused = { $recipient } ha rechazado su correo certificado: { $decided }. Ya no puede aceptarse.
notify-expired =
    No se registró a tiempo ninguna aceptación de su correo certificado a { $recipient }. El plazo terminó el
    { $until }. Puede enviarlo de nuevo.
notify-withdrawn = Su correo certificado a { $recipient } fue retirado: { $decided }. Ya no puede aceptarse.
notify-undeliverable =
    Su correo certificado a { $recipient } no se pudo entregar y fue retirado. Ya no puede aceptarse.
notify-reason = El servidor de correo respondió: { $reason }
notify-check-address = Compruebe la dirección y envíe el correo de nuevo.
notify-certificate-accepted =
    El adjunto certificate.pdf lo acredita. Consérvelo. Contiene su correo: quien tenga el archivo puede
    leerlo.
notify-certificate-expired =
    El adjunto certificate.pdf prueba que no se registró ninguna aceptación. No prueba el motivo, ni el envío o la
    llegada.
notify-certificate = El adjunto certificate.pdf lo acredita.
notify-certificate-discloses =
    El archivo contiene su carta, por lo que también prueba su contenido. Guárdelo bien: quien lo tenga puede leer la
    carta, también el destinatario.
notify-certificate-without-mail =
    El adjunto certificate.pdf lo acredita. No contiene su correo, porque el archivo sería demasiado
    grande. Puede obtener el certificado completo de { $domain }: pida el del intercambio { $exchange }.
notify-certificate-large =
    El adjunto certificate.pdf lo acredita. Enumera sus archivos, pero el correo es demasiado grande para incluirlo.
    Para probar su contenido, conserve certificate.pdf y el correo cifrado, message.fairpost.
notify-sealed-kept = Descargue el correo cifrado o solicítenoslo. Lo eliminamos { $days } días después del { $until }.
notify-footer = Este es un mensaje automático. Por favor, no responda.
notify-subject = { $outcome }: { $subject }
notify-posting =
    El PDF adjunto prueba en qué fecha existía su correo firmado a { $recipient }, aunque nadie responda. El
    envío es una declaración nuestra. Conserve el archivo.
notify-content-in-posting =
    Para probar el contenido, preséntelo junto con el PDF o el archivo .opening de nuestra primera notificación.
notify-certificate-later = El certificado se ha retrasado y llegará en otro mensaje.
notify-posting-later = La prueba de envío se ha retrasado y llegará en otro mensaje.
notify-opening-inside =
    El archivo contiene su correo, de modo que también prueba lo que escribió. Quien tenga el archivo puede leerlo.
notify-opening-file =
    El adjunto .opening contiene su correo. Junto con un certificado prueba lo que escribió. Consérvelo.
notify-opening-only-copy = No conservamos ninguna copia y no podemos volver a enviarlo.
notify-opening-refused =
    Falta el archivo que prueba lo que escribió: el servidor de correo lo rechazó. Si el destinatario acepta, el
    certificado probará igualmente el contenido.
notify-passphrase =
    { $recipient } necesita esta frase de acceso para aceptar. Comuníquela por teléfono, por carta o en persona, no por
    correo electrónico:
notify-name-dropped =
    Su nombre visible parece otra dirección de correo, por lo que el destinatario solo ve su dirección. Puede cambiarlo
    en su programa de correo.
notify-verify-button = Verificar un certificado
notify-verify = Cualquiera puede verificar el adjunto en esta página:
delays-subject = invitaciones aún no enviadas ({ $count })
delays-what =
    Tras más de una hora, las invitaciones a los siguientes correos certificados no han salido de nuestro servicio.
    Seguimos intentándolo. Si es urgente, contacte con los destinatarios por otro medio.
delays-more = Otros correos retrasados: { $count }.
report-delayed =
    La invitación a su correo certificado a { $recipient } se ha retrasado: aún no ha llegado y un servidor de correo
    sigue intentándolo. Si es urgente, contacte con el destinatario por otro medio.
report-failed-late =
    La invitación a su correo certificado a { $recipient } no se pudo entregar: un servidor de correo ha informado de
    que no llegó. El correo ya había concluido y su certificado no lo refleja.
report-branch-failed =
    Su correo certificado a { $recipient } se reenvió a { $address }, donde no se pudo entregar la invitación. Si
    { $recipient } lleva también a otras direcciones, puede haber llegado a ellas.
report-auto-reply =
    Ha llegado una respuesta a la invitación a su correo certificado a { $recipient }, por ejemplo un aviso de
    ausencia. Va adjunta. Su origen no se ha verificado.
report-unknown =
    Un servidor de correo ha enviado un informe sobre la invitación a su correo certificado a { $recipient } que no
    hemos podido interpretar. Puede que la invitación no haya llegado. El informe va adjunto. Su origen no se ha
    verificado.
report-certificate-rejected =
    { $recipient } intentó responder a su correo certificado y no pudo: un certificado del que depende fue revocado o
    ya no es válido. Este correo caducará. Envíelo de nuevo.
report-still-open = Su correo sigue abierto y se puede aceptar hasta el { $until }.
report-never-arrived = La invitación no llegó.
report-may-not-have-arrived = Puede que la invitación no llegara nunca.
report-could-not-answer =
    El destinatario intentó responder y no pudo: un certificado estaba revocado o ya no era válido.
report-confirmer-failed =
    { $recipient } intentó responder a su correo certificado, pero no obtuvimos la confirmación del segundo proveedor.
    Si el problema continúa, envíelo de nuevo sin confirmación.

## Delivery reports, obstacles and the timeline

invitation-link-only =
    Esta invitación no lleva archivos adjuntos. Puede descargar el mensaje cifrado en la página antes de decidir.
factor-sms-refused =
    El servicio de SMS ha rechazado el mensaje a este número. Pida a { $sender } que compruebe su número de móvil.
factor-sms-unconfirmed =
    No se ha confirmado el envío del SMS. Si lo recibe, introduzca el código. De lo contrario, solicite un nuevo SMS.
confirm-too-many =
    { $provider } no puede enviar otro correo en este momento. Utilice el más reciente o inténtelo de nuevo en una hora.
outcome-not-sent = No enviado
notify-advice-size =
    El mensaje es demasiado grande para uno de los servidores de correo. Reparta los archivos adjuntos en varios envíos.
notify-advice-filter =
    Un filtro ha rechazado la invitación. Pida al destinatario que autorice sus mensajes y los de { $domain }, y repita
    el envío.
notify-advice-full = El buzón del destinatario está lleno. Póngase en contacto con él o repita el envío más tarde.
notify-advice-provider =
    El problema está en nuestro servicio, no en la dirección. Póngase en contacto con nosotros antes de repetir el
    envío.
notify-opening-kept = Conservamos una copia para usted hasta el { $date }.
notify-letter-kept =
    Hasta el { $date } puede leer la carta en el portal, enviarla de nuevo y descargar la prueba del contenido.
notify-opening-fetch =
    No se ha podido adjuntar el archivo .opening, que acredita el contenido del mensaje. Descárguelo o
    solicítenoslo, y consérvelo.
notify-portal-button = Abrir en el portal
notify-portal =
    El portal muestra el estado y todas las pruebas. Mientras el envío esté pendiente, puede mandar un recordatorio o
    retirarlo:
notify-portal-ended = El portal muestra el estado y todas las pruebas:
notify-linked-file =
    Importante: su mensaje enlaza a un archivo en la nube. Solo se certifica el enlace, no el archivo. Para acreditar su
    contenido, envíelo como adjunto.
notify-empty-attachment = Importante: estos adjuntos de su mensaje están vacíos (0 bytes): { $files }
notify-invalid-pdf =
    Importante: estos adjuntos figuran como PDF, pero tienen otro contenido. Es posible que no se puedan
    abrir: { $files }
notify-encrypted-content =
    Importante: su mensaje ya estaba cifrado o protegido. Solo se certifican los datos cifrados, no su contenido. Para
    acreditarlo, envíe el mensaje sin esa protección.
notify-not-sent = Su correo certificado a { $recipient } no se ha enviado.
notify-needs-number =
    Falta el número de móvil del destinatario. Repita el envío solo a este destinatario y añada al asunto el número con
    el prefijo del país, por ejemplo: [SMS +44 7700 900123]
notify-colleague =
    Su servicio de correo no firma los mensajes internos de su organización, por lo que no podemos comprobar que este
    sea suyo. No es posible enviar un correo certificado a un compañero por esta vía.
notify-other-domain =
    La dirección del remitente no está configurada para el correo certificado. Utilice su dirección habitual o reenvíe
    este mensaje a su administrador.
notify-needs-setting = Requiere un ajuste que su programa de correo no ofrece. Reenvíe este mensaje a su administrador.
notify-send-in-portal = También puede realizar el envío desde el portal, que ofrece todas las opciones:
notify-details = Detalles: { $reason }
reason-no-connection = Sin conexión con el servidor de correo del proveedor
reason-waiting = La invitación está a la espera del servidor de correo del proveedor
reason-no-record = No consta la respuesta del servidor de correo a la invitación
reason-certificate = Un certificado estaba revocado o ya no era válido
reason-no-cluster = No se pudo contactar con los servidores que certifican las entregas
reason-foreign-key = El correo está cifrado para una clave que el proveedor no tiene
reason-internal-error = Se produjo un error técnico en el proveedor
report-held =
    Un filtro informa de que retiene la invitación a su correo certificado para { $recipient }. Es posible que el
    destinatario no la haya visto.
report-filtered =
    Un servidor de correo ha rechazado la invitación a { $recipient }. La enviamos de nuevo como enlace, sin adjunto. No
    tiene que hacer nada.
report-provider-refused =
    La invitación a { $recipient } no ha llegado porque un servidor rechaza los mensajes de nuestro servicio. Seguiremos
    intentándolo. Si es urgente, contacte con el destinatario por otra vía.
report-reminder-failed = No se ha podido entregar un recordatorio o una invitación posterior a { $recipient }.
report-notification-failed =
    No se le ha podido entregar una notificación anterior. Descargue sus adjuntos o solicítenoslos indicando
    { $exchange }.
report-code-failed =
    Se ha solicitado un código para responder a su correo certificado, pero no se ha podido entregar a { $recipient }.
    Sin código no es posible aceptarlo.
report-sms-failed =
    { $recipient } ha intentado responder a su correo certificado, pero ha habido un problema al enviar el código por
    SMS. Compruebe el número de móvil. Si es incorrecto, repita el envío.
report-login-failed =
    { $recipient } ha intentado responder a su correo certificado, pero el inicio de sesión requerido ha fallado.
report-answer-failed =
    { $recipient } ha intentado responder a su correo certificado, pero un fallo técnico nos ha impedido confirmar la
    respuesta.
report-outage-corrected =
    Hemos rectificado nuestra declaración anterior sobre una interrupción en este periodo: { $period }.
report-records-lost =
    Se han perdido nuestros registros de este periodo, por lo que no podemos decir si el servicio estuvo siempre
    disponible: { $period }.
report-undecidable =
    Su correo certificado a { $recipient } ya no se puede aceptar, porque los servidores que certifican las entregas ya
    no pueden tramitarlo. No se debe al destinatario. Envíelo de nuevo: no lo hacemos por usted. No podemos acreditar si
    ya había sido aceptado. Si se recupera una prueba, se la enviaremos.
report-undecidable-save =
    Guarde su mensaje y sus adjuntos. No conservamos ningún contenido de este correo después del { $date }, y un
    certificado emitido más tarde no lo incluirá.
report-was-undecidable = Por motivos técnicos, habíamos dejado de admitir una respuesta a este correo.
report-invitation-unconfirmed =
    Tras un fallo técnico, no podemos decir si enviamos la invitación de su correo certificado a { $recipient }. Es
    posible que el destinatario no sepa de él.
report-invitation-unconfirmed-advice =
    No volvemos a enviar la invitación por iniciativa propia. Si aún necesita el correo, envíe un recordatorio, que
    incluye el enlace, o pídanos que enviemos la invitación. De lo contrario, retírelo.
report-lost =
    Tras un fallo técnico, hemos perdido los registros de su correo certificado a { $recipient }. Su enlace ya no
    funciona, y no recibirá más notificaciones sobre él. No se debe al destinatario.
report-lost-certificate =
    El envío ya había concluido. Conserve el certificado adjunto, que indica el resultado.
report-lost-resend =
    No podemos decirle si fue aceptado. Si aún no tiene su certificado de entrega, envíelo de nuevo: no lo hacemos por
    usted.
report-link-disabled =
    Hemos desactivado el enlace con el que { $recipient } responde a su correo certificado, por lo que ya no puede
    aceptarse en nuestras páginas. No enviaremos más recordatorios. Contacte con el destinatario por otro medio.
report-provider-withdrew =
    Hemos sido nosotros, su proveedor, quienes solicitamos esta retirada. Contacte con nosotros si no la esperaba.
report-outage =
    Nuestro servicio se interrumpió mientras su correo estaba pendiente, lo que pudo impedir que { $recipient }
    respondiera: { $period }.
report-invitation-late = Enviamos con retraso la invitación a { $recipient }, lo que redujo el plazo de respuesta.
report-page-failed = Se abrió la página en la que { $recipient } responde a su correo, pero mostró un error técnico.
report-mail-unavailable =
    Por un fallo de nuestro servicio no pudimos leer nuestra copia de su correo certificado. Sin ella, { $recipient } no
    puede aceptarlo en nuestras páginas. Por precaución, envíelo de nuevo.
report-chose-to-accept = { $recipient } eligió aceptar su correo, pero esa respuesta no se completó.
report-chose-to-decline = { $recipient } eligió rechazar su correo, pero esa respuesta no se completó.
report-confirmation-awaited =
    La respuesta requería una confirmación de { $provider } y, después, un último paso en nuestra página.
report-display-failed =
    { $recipient } ha aceptado su correo certificado, pero un fallo de nuestro servicio impidió mostrarlo. Puede que aún
    no lo haya leído.
report-notice-failed = No se pudo entregar a { $recipient } nuestro mensaje de confirmación de la aceptación.
report-new-certificate =
    El archivo adjunto certificate.pdf recoge este aviso. Consérvelo junto con el certificado anterior.
timeline-invited = Invitación enviada
timeline-link-sent = Invitación enviada solo como enlace
timeline-server-accepted = Aceptada por el servidor del destinatario
timeline-relayed = Aceptada por el siguiente servidor
timeline-delayed = Invitación retrasada
timeline-held = Invitación retenida por un filtro
timeline-filtered = Invitación con adjunto rechazada
timeline-provider-refused = Un servidor rechazó los mensajes de nuestro servicio
timeline-bounced = Invitación no entregada
timeline-forwarding-failed = No entregada en una dirección de reenvío
timeline-replied = Respuesta automática recibida
timeline-unknown-report = Informe de entrega no interpretable
timeline-reminded = Recordatorio enviado
timeline-reminder-bounced = Recordatorio o invitación posterior no entregados
timeline-notification-bounced = Notificación al remitente no entregada
timeline-code-sent = Código enviado por correo electrónico
timeline-code-failed = No se pudo entregar el código
timeline-sms-sent = Código entregado al servicio de SMS
timeline-sms-failed = Problema al enviar el SMS
timeline-login-failed = Error de inicio de sesión
timeline-confirmer-failed = Error en la confirmación del segundo proveedor
timeline-outage = Interrupción del servicio
timeline-outage-corrected = Declaración retirada: interrupción del servicio
timeline-records-lost = Registros del proveedor perdidos
timeline-undecidable = Aceptación ya imposible por motivos técnicos
timeline-link-disabled = Enlace del destinatario desactivado por el proveedor
timeline-provider-withdrew = Retirada solicitada por el proveedor
timeline-erased = Contenido borrado por el proveedor
timeline-invitation-late = Invitación enviada con retraso, lo que redujo el plazo de respuesta
timeline-invitation-unsent = Invitación no enviada dentro del plazo
timeline-invitation-unconfirmed = No consta si se envió la invitación
timeline-page-failed = La página del destinatario mostró un error técnico
timeline-mail-unavailable = La copia del correo del proveedor faltaba o estaba dañada
timeline-chose-to-accept = El destinatario eligió aceptar
timeline-chose-to-decline = El destinatario eligió rechazar
timeline-confirmation-awaited = Respuesta pendiente de confirmación por un segundo proveedor
timeline-display-failed = No se pudo mostrar el correo aceptado
timeline-displayed = Se mostró el correo aceptado
timeline-notice-failed = No se pudo entregar al destinatario el aviso de aceptación
timeline-withdrawal-notice-failed = No se pudo entregar al destinatario el aviso de retirada
timeline-answer-failed = No se pudo registrar la respuesta
timeline-authenticated = Destinatario autenticado
