## Mailings: the draft

mailing-list = Envíos en serie
mailing-new = Nuevo envío en serie
mailing-draft = Envío en serie
mailing-none = Aún no hay envíos en serie
mailing-none-hint =
    Pegue una tabla de destinatarios y añada un archivo para cada uno. Cada fila se envía como un correo certificado
    propio.
mailing-text-hint =
    Todos reciben el mismo asunto y el mismo mensaje, y solo los ven tras aceptar. No se inserta ningún dato de la
    tabla.
mailing-recipients = Destinatarios y sus archivos
mailing-table = Tabla de destinatarios
mailing-table-hint =
    Pegue desde su hoja de cálculo, una fila por carta: dirección de correo, nombre, referencia y nombre del archivo, en
    cualquier orden. Revisará las columnas en el paso siguiente.
mailing-table-upload = O cargue la tabla desde un archivo: .xlsx, .ods, CSV o TSV
mailing-table-load = Cargar
mailing-table-loaded =
    Un archivo CSV o TSV incluye también las filas filtradas u ocultas en su hoja de cálculo. Compruebe que cada fila
    deba recibir una carta, o cargue el propio libro.
mailing-table-guessed = Si los acentos se ven mal, cargue el propio libro o guarde el archivo como «CSV UTF-8».
mailing-table-unreadable =
    Este archivo no se puede leer como tabla. Ábralo y guárdelo sin contraseña como .xlsx u .ods, o copie y pegue sus
    celdas.
mailing-table-no-text =
    Este archivo no es texto, o es UTF-16 sin marca de orden de bytes. Guárdelo como «CSV UTF-8» y cárguelo de nuevo.
mailing-table-too-large =
    Este archivo tiene más de { $size } de texto. Ábralo, y copie y pegue solo las celdas necesarias.
mailing-table-empty = Este archivo está vacío. Guarde la hoja con los destinatarios y cárguela.
mailing-table-several = La tabla se carga desde un solo archivo. Suelte las cartas en «Archivos personales».
mailing-hidden-rows = Filas omitidas porque su libro las oculta o las filtra: { $value }.
mailing-hidden-columns = Columnas ocultas que se han omitido: { $value }.
mailing-workbook-too-large =
    Este libro es demasiado grande. Los límites son { $size }, { $unpacked } descomprimido, 100 hojas y dos millones de
    celdas. Ábralo, y copie y pegue solo las celdas necesarias.
mailing-workbook-sheets =
    Varias hojas tienen direcciones de correo: { $sheets }. Oculte todas menos una y guarde el libro, o copie y pegue
    las celdas necesarias.
mailing-files = Archivos personales
mailing-files-hint = Elíjalos o suéltelos aquí. Cada uno va solo a la fila que lo nombra.
mailing-file-count =
    { $count ->
        [one] { $count } archivo
       *[other] { $count } archivos
    }
mailing-remove-all = Quitar todos
mailing-common-files = Adjuntos para todos
mailing-limits = Un envío en serie admite hasta { $limit } cartas, con { $size } en total.
mailing-factor-hint =
    Con frase de acceso, cada carta recibe la suya, que se descarga tras el envío. Los códigos por SMS requieren una
    columna de móviles.
mailing-reference-hint = Para las filas sin referencia propia. Los destinatarios no la ven.
mailing-file-too-large =
    { $name } supera el límite de { $size } por carta. No se han añadido ni este archivo ni los siguientes.
mailing-files-too-many =
    Un envío en serie admite como máximo { $limit } archivos, con { $size } en total. Divídalo en varios.
mailing-no-rows = Pegue una tabla con al menos un destinatario.
mailing-too-many-rows =
    La tabla admite como máximo { $limit } filas y { $columns } columnas. Divídala en varios envíos o pegue menos
    columnas.

## Mailings: the review

mailing-columns = Columnas de su tabla
mailing-column-address = Dirección de correo
mailing-column-name = Nombre
mailing-column-surname = Apellidos, si van aparte
mailing-column-file = Nombre del archivo
mailing-column-second-file = Segundo archivo
mailing-column-phone = Móvil
mailing-column-row = Fila
mailing-no-column = Ninguna columna
mailing-apply = Usar estas columnas
mailing-skipped = Se toman como título o encabezados, y no se envían:
mailing-row = Fila { $number }
mailing-letter-count =
    { $count ->
        [one] { $count } carta
       *[other] { $count } cartas
    }
mailing-send =
    { $count ->
        [one] Enviar { $count } carta
       *[other] Enviar { $count } cartas
    }
mailing-preview = Vista previa
mailing-preview-title = Vista previa de la fila { $number }
mailing-previous = Anterior
mailing-next = Siguiente
mailing-back = Volver a la revisión
mailing-problems =
    { $count ->
        [one] { $count } problema que corregir antes de enviar
       *[other] { $count } problemas que corregir antes de enviar
    }
mailing-unused = Ninguna fila nombra estos archivos, así que nadie los recibirá
mailing-unusable = Estos archivos están vacíos o se llaman igual (el más antiguo primero)
mailing-choose-address =
    Varias columnas podrían contener las direcciones de correo: { $columns }. Seleccione aquella cuyas direcciones deben
    recibir las cartas.
mailing-choose-phone =
    Varias columnas podrían contener los números de móvil: { $columns }. Seleccione aquella cuyos números deben recibir
    los códigos.
mailing-no-file-column = Seleccione la columna con los nombres de archivo, o quite los archivos personales.
mailing-too-large =
    En conjunto, las cartas superan { $size }. Los adjuntos para todos cuentan en cada carta. Divida el envío.
mailing-stray-quote = Unas comillas unen esta fila con las siguientes. Quítelas.
mailing-unread-cell =
    En la columna { $column }, el libro tiene una celda que no se puede leer tal como se ve, por ejemplo una fecha, un
    importe o un error. Sustituya «#?» en la tabla por el texto correcto, o pegue las celdas en su lugar.
mailing-no-address =
    Falta la dirección de correo. Añádala, o elimine la fila y envíe usted esta carta por correo postal: no figurará en
    ninguna lista.
mailing-bad-address = «{ $entry }» no es una dirección de correo válida. Cada fila necesita exactamente una.
mailing-lost-plus =
    Las hojas de cálculo eliminan el + o el 00 inicial: dé formato de texto a la columna y vuelva a introducir los
    números.
mailing-long-reference = Acorte la referencia a { $limit } caracteres.
mailing-no-file = Falta el nombre del archivo.
mailing-missing-file = Ningún archivo se llama «{ $name }». Añádalo, o indique su nombre completo con la extensión.
mailing-ambiguous-file = Varios archivos se llaman «{ $name }». Conserve abajo solo el correcto.
mailing-shared-file =
    La fila { $number } también nombra «{ $name }». Si ambas deben recibirlo, añada una copia con otro nombre.
mailing-common-file =
    «{ $name }» está entre los adjuntos para todos. Quítelo de allí y añádalo a los archivos personales.
mailing-empty-file = «{ $name }» está vacío. Quítelo abajo y vuelva a añadirlo.
mailing-same-row = Es la misma carta que en la fila { $number }. Elimine una, o dé a cada una su referencia.
mailing-doubt-column =
    La columna { $column } también tiene direcciones de correo, que no reciben nada. Compruebe que ha elegido la columna
    correcta.
mailing-doubt-files =
    La columna { $column } tiene nombres de archivo pero no está elegida, así que nadie los recibe. Una fila puede tener
    dos archivos.
mailing-doubt-common =
    Cada destinatario recibe los { $count } adjuntos. Si cada uno es para una sola persona, páselos a los archivos
    personales.
mailing-doubt-spreadsheet =
    Cada destinatario recibe la hoja de cálculo «{ $name }», con todas sus filas. Si es su lista de destinatarios,
    quítela de los adjuntos para todos.
mailing-doubt-placeholders =
    No se inserta ningún dato de la tabla, así que cada destinatario leerá literalmente: { $fields }. Cambie el asunto o
    el mensaje, y ponga los datos individuales en los archivos personales.
mailing-doubt-limit =
    El límite diario de su organización ({ $limit }) no alcanza hoy para todas las cartas. El resto quedará en la página
    del envío hasta que usted lo envíe.
mailing-doubt-insider =
    { $recipient } puede abrir las demás cartas en el portal, y así leer el mensaje y los adjuntos para todos sin
    aceptar.
mailing-doubt-phone =
    Estas filas tienen direcciones distintas pero el mismo número de móvil, que recibe todos sus códigos: { $rows }.
mailing-doubt-address =
    Estas filas tienen nombres distintos pero la misma dirección, que recibe todas sus cartas: { $rows }.
mailing-doubt-swapped =
    En estas filas, el nombre del archivo contiene el nombre o la referencia de otra fila y no los propios: { $rows }.
    Compruebe que nadie reciba el archivo de otra persona.
mailing-doubt-equal =
    Todos los archivos personales tienen el mismo contenido. Compruebe que cada destinatario recibe el correcto.
mailing-doubt-second = Para estas filas ya hay una carta en camino o aceptada con el mismo asunto: { $rows }.
mailing-doubt-doubled =
    Estas filas envían varias cartas a una misma dirección, y ninguna referencia las distingue: { $rows }.
mailing-doubt-colleague = Otra persona ya inició un envío en serie con este asunto el { $time }.
mailing-doubt-twin = Ya inició un envío en serie con este asunto el { $time }.
mailing-confirm = Lo he comprobado y es intencionado

## Mailings: after the start

mailing-open = Ver el envío en serie
mailing-status-waiting = Pendiente de envío
mailing-progress = Enviadas: { $count } de { $total }
mailing-progress-hint = Puede cerrar esta página. El envío continúa.
mailing-still-leaving = Cartas que se están entregando al servidor de correo y ya no se pueden detener: { $count }.
mailing-refresh = Actualizar la lista
mailing-stop = Detener el envío
mailing-unsent =
    { $count ->
        [one] { $count } carta no se ha enviado.
       *[other] { $count } cartas no se han enviado.
    }
mailing-failed =
    { $count ->
        [one] { $count } carta no se ha aceptado. Envíela por correo postal si es necesario.
       *[other] { $count } cartas no se han aceptado. Envíelas por correo postal si es necesario.
    }
mailing-resume-until = Puede reanudar el envío hasta el { $time }.
mailing-resume-title = ¿Enviar estas cartas por segunda vez?
mailing-send-others = Enviar solo las demás ({ $count })
mailing-stopped-by = { $user } detuvo el envío el { $time }.
mailing-withdrawn-by = { $user } retiró este envío el { $time }.
mailing-withdrawn-because = Motivo: { $reason }
mailing-former-user = Un antiguo usuario
mailing-held = El envío se detuvo después de firmar esta carta. Si no continúa, se retirará el { $time }.
mailing-held-some = Las cartas ya firmadas se retirarán si no continúa a tiempo: sus filas indican la fecha.
mailing-infected = Cartas rechazadas por nuestro antivirus: { $count }.
mailing-unsent-stopped = Se detuvo el envío.
mailing-unsent-withdrawn = El envío se retiró.
mailing-unsent-expired =
    El envío se detuvo y el plazo de aceptación ha vencido. No tenemos registro de ninguna invitación.
mailing-unsent-provider = Su proveedor detuvo el envío.
mailing-unsent-restored =
    Nuestros datos se restauraron desde una copia de seguridad: puede haber salido una invitación que no figure aquí.
    Consulte a nuestro soporte antes de continuar.
mailing-unsent-sender = El autor ya no tenía permiso para enviar desde esta dirección.
mailing-unsent-file = Un archivo ya no está disponible. Envíe esta carta como un correo nuevo.
mailing-unsent-quota = El espacio de su organización está lleno. Contacte con nuestro soporte.
mailing-unsent-limit = Su organización ha alcanzado su límite diario. Continúe mañana o contacte con nuestro soporte.
mailing-unsent-deadline =
    El último día para aceptar ha pasado o está demasiado cerca. Incluya esta carta en un nuevo envío.
mailing-unsent-unavailable = Varios intentos fallaron por un problema técnico. Inténtelo más tarde.
mailing-unsent-malware =
    Nuestro antivirus ha encontrado { $reason } en esta carta. Haga revisar su ordenador y envíela de nuevo sin el
    archivo infectado.
mailing-unsent-unscanned =
    Un archivo es demasiado grande para nuestro antivirus. Envíe archivos más pequeños, en varios correos.
mailing-unsent-refused = Comunique este mensaje a nuestro soporte: { $reason }
mailing-copy = Nuevo envío con este texto
mailing-copy-gone = Ya no conservamos el texto de este envío. Inicie uno nuevo e introdúzcalo otra vez.
mailing-remind = Recordar las pendientes
mailing-reminded =
    { $count ->
        [one] { $count } recordatorio está en camino.
       *[other] { $count } recordatorios están en camino.
    }
mailing-not-reminded =
    Cartas sin nuevo recordatorio: { $count }. El límite es uno por hora y diez por carta, hasta el fin del plazo.
mailing-withdraw = Retirar las pendientes
mailing-withdraw-title = ¿Retirar todas las cartas pendientes?
mailing-withdraw-meaning =
    No se envían más cartas, y las que aún no se han aceptado ya no podrán abrirse. La retirada es definitiva.
mailing-withdraw-notify = Avisar a los destinatarios
mailing-withdraw-unsigned =
    Algunas cartas no se han firmado. Sus archivos se eliminarán, así que imprímalas desde sus propias copias.
mailing-downloads = Descargas
mailing-passphrases = Frases de acceso (CSV)
mailing-passphrases-hint =
    Cada destinatario necesita su frase de acceso para aceptar. Descargue la lista y comuníquelas por teléfono o por
    carta.
mailing-paper = Cartas para el correo postal (ZIP)
mailing-paper-hint =
    Para imprimir: las rechazadas, no entregables, retiradas o no aceptadas a tiempo, salvo las ya resueltas, con una
    lista.
mailing-handled = Resuelta
mailing-first-sent = Enviada primero a { $recipient } ({ $status })
mailing-partly-handled =
    Las cartas descargadas están marcadas como resueltas. Otras han fallado desde entonces: vuelva a descargar para
    obtenerlas.
mailing-not-downloaded =
    No se ha marcado nada como resuelto. Descargue primero las cartas para el correo postal.
mailing-mark-missing = Si falta una carta en el archivo, márquela en su propia página.
mailing-paper-included = Incluida. Los nombres de sus archivos empiezan por el número de fila.
mailing-paper-listed = No incluida.
mailing-paper-missing = Falta: nuestra copia se ha eliminado o no se puede leer. Imprima la suya.
mailing-paper-incomplete = Cartas que faltan: { $count }. Están marcadas en index.csv.
mailing-zip = Certificados (ZIP)
mailing-zip-hint = Las pruebas para su archivo. Guárdelas cuando todas las cartas tengan resultado.
mailing-csv = Lista (CSV)
mailing-csv-hint = Todas las filas con su estado, para su hoja de cálculo.

## Mailings: summaries

mailing-outcome-sent = Envío en serie realizado
mailing-outcome-incomplete = Envío en serie incompleto
mailing-outcome-withdrawn = Envío retirado
mailing-outcome-obstacles = Envío en serie con incidencias
mailing-outcome-ended = Envío en serie finalizado
mailing-summary-sent =
    Se han enviado todas las cartas. Le escribiremos si hay problemas y cuando todas tengan resultado.
mailing-summary-incomplete = El envío ha terminado y hay cartas que no se han enviado. El portal indica los motivos.
mailing-summary-withdrawn = Su envío se ha retirado. Este es su estado:
mailing-summary-obstacles = Hay nuevos avisos sobre su envío. Este es su estado actual:
mailing-summary-ended = Ya no queda ninguna carta pendiente. Este es el resultado:
mailing-summary-news = Problemas nuevos:
mailing-summary-more = Otras cartas con problemas nuevos: { $count }.
mailing-summary-paper =
    Las cartas rechazadas, no entregables, retiradas o no aceptadas a tiempo están en el portal, listas para imprimir y
    enviar por correo postal.
mailing-file-until =
    Las pruebas de un envío en serie no llegan por correo. Guarde «Certificados (ZIP)» desde el portal a más tardar el
    { $time }. Después, solo sus archivos probarán lo que escribió.
mailing-summary-link = El portal muestra cada carta con su estado y sus pruebas:
