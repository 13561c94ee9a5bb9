//! Where bytes come from and go to. Python copies file objects to and from a [`Spool`].

use std::fs::File;
use std::io::{self, BufReader, Cursor, Read, Seek, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use fairpost::internal::secret_file::OutputPath;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::PyBytes;

use crate::error::{Error, Result};
use crate::fork_safe_runtime::lock;
use crate::job::CancellationSignal;

/// An unlinked temporary file.
#[pyclass(module = "fairpost._native", frozen)]
pub(crate) struct Spool(Mutex<Option<fairpost::Spool>>);

impl Spool {
    pub(crate) fn of(spool: fairpost::Spool) -> Self {
        Self(Mutex::new(Some(spool)))
    }

    fn with<T: Send>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(&mut fairpost::Spool) -> io::Result<T> + Send,
    ) -> Result<T> {
        py.detach(|| Ok(work(lock(&self.0).as_mut().ok_or_else(closed)?)?))
    }
}

fn closed() -> Error {
    Error::Value("I/O operation on closed file".into())
}

#[pymethods]
impl Spool {
    #[new]
    fn new() -> Result<Self> {
        Ok(Self::of(fairpost::Spool::new()?))
    }

    fn read(&self, py: Python<'_>, size: u64) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.with(py, |spool| spool.take(size).read_to_end(&mut bytes))?;
        Ok(bytes)
    }

    fn write(&self, py: Python<'_>, data: &[u8]) -> Result<()> {
        self.with(py, |spool| spool.write_all(data))
    }

    fn seek(&self, py: Python<'_>, offset: i64, whence: u8) -> Result<u64> {
        let to = match (whence, u64::try_from(offset)) {
            (0, Ok(offset)) => SeekFrom::Start(offset),
            (1, _) => SeekFrom::Current(offset),
            (2, _) => SeekFrom::End(offset),
            _ => return Err(Error::Value(format!("cannot seek to {offset} with whence {whence}"))),
        };
        self.with(py, |spool| spool.seek(to))
    }

    fn close(&self) {
        lock(&self.0).take();
    }
}

/// Bytes to be read.
pub(crate) enum InputSource {
    Bytes(PyBackedBytes),
    Path(PathBuf),
    Spool(fairpost::Spool),
}

impl FromPyObject<'_, '_> for InputSource {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, '_, PyAny>) -> PyResult<Self> {
        if let Ok(spool) = object.cast::<Spool>() {
            let spool = lock(&spool.get().0).take();
            Ok(Self::Spool(spool.ok_or_else(closed)?))
        } else if let Ok(bytes) = object.cast::<PyBytes>() {
            Ok(Self::Bytes(bytes.to_owned().into()))
        } else {
            object.extract().map(Self::Path)
        }
    }
}

pub(crate) trait ReadSeek: Read + Seek {}
impl<T: Read + Seek> ReadSeek for T {}

impl InputSource {
    /// Seeking fails if it is a pipe.
    pub(crate) fn open(self) -> Result<Box<dyn ReadSeek>> {
        Ok(match self {
            Self::Bytes(bytes) => Box::new(Cursor::new(bytes)),
            Self::Path(path) => Box::new(BufReader::new(open(&path)?)),
            Self::Spool(mut spool) => {
                spool.rewind()?;
                Box::new(BufReader::new(spool))
            }
        })
    }

    pub(crate) fn open_until(
        self,
        cancel: &CancellationSignal,
    ) -> Result<CancellableReader<'_, Box<dyn ReadSeek>>> {
        Ok(CancellableReader(self.open()?, cancel))
    }
}

fn open(path: &Path) -> Result<File> {
    let opened = File::open(path).and_then(|mut file| {
        if file.metadata()?.is_dir() {
            // Fails with the system's error number, now that the path can be named.
            file.read_exact(&mut [0])?;
        }
        Ok(file)
    });
    opened.map_err(|error| Error::Os(error, Some(path.to_owned())))
}

/// A reader that fails once its job is cancelled.
pub(crate) struct CancellableReader<'c, R>(pub(crate) R, pub(crate) &'c CancellationSignal);

impl<R: Read> Read for CancellableReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.1.check()?;
        self.0.read(buffer)
    }
}

impl<R: Seek> Seek for CancellableReader<'_, R> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.0.seek(to)
    }
}

/// Writes `result` to `file`, whole or not at all. Without a file, returns it for Python to copy.
pub(crate) fn deliver(
    mut result: fairpost::Spool,
    file: Option<OutputPath>,
    cancel: &CancellationSignal,
) -> Result<Option<Spool>> {
    result.rewind()?;
    let Some(file) = file else { return Ok(Some(Spool::of(result))) };
    file.write(|file| io::copy(&mut CancellableReader(result, cancel), file).map(drop))?;
    Ok(None)
}
