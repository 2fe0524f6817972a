//! Contexts: named clusters in the user's configuration directory.
//!
//! Each context is one file, so a broken one leaves the others usable, and two commands never edit the same file.
//! Only the user can read the files, and each one is replaced atomically.

use std::ffi::OsString;
use std::fs::{self, DirBuilder};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::{env, fmt};

use meridian_client::proto::text;
use meridian_client::{Endpoint, Error, Secret};
use serde::{Deserialize, Serialize};

use crate::credential_files::TlsFiles;
use crate::names::beginning;
use crate::pipeline::Pipeline;
use crate::token::TokenSource;

/// As for the name of a cluster.
const MAX_NAME_BYTES: usize = 64;

/// A name that is safe as part of a file name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContextName(String);

impl FromStr for ContextName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        if is_plain && text.len() <= MAX_NAME_BYTES && text.starts_with(|c: char| c.is_ascii_alphanumeric()) {
            return Ok(Self(text.to_owned()));
        }
        Err(format!(
            "{:?} cannot name a context: use up to {MAX_NAME_BYTES} letters, digits, `.`, `_` and `-`, and begin with a \
             letter or a digit",
            beginning(text)
        ))
    }
}

impl fmt::Display for ContextName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The content of a context's file. Paths in the file are relative to it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Context {
    pub(crate) endpoints: Vec<String>,
    pub(crate) ca: Option<PathBuf>,
    pub(crate) client_certificate: Option<PathBuf>,
    pub(crate) client_key: Option<PathBuf>,
    pub(crate) server_name: Option<String>,
    pub(crate) token_file: Option<PathBuf>,
    pub(crate) token_command: Option<String>,
    /// Gets a new token when a node denies the stored one.
    pub(crate) pipeline: Option<Pipeline>,
}

impl Context {
    /// Each endpoint needs a scheme, so that other options cannot change how the token of a context travels.
    pub(crate) fn endpoints(&self) -> Result<Vec<Endpoint>, String> {
        if self.endpoints.is_empty() {
            return Err("it has no endpoints".to_owned());
        }
        let parse = |text: &String| {
            let endpoint: Endpoint = text.parse().map_err(|error| format!("{error}"))?;
            if endpoint.has_scheme() {
                Ok(endpoint)
            } else {
                Err(format!(
                    "the endpoint {endpoint} has no scheme: write https://{0}, or http://{0} for plaintext",
                    endpoint.authority()
                ))
            }
        };
        self.endpoints.iter().map(parse).collect()
    }

    pub(crate) fn token_source(&self) -> Option<TokenSource> {
        let command = self.token_command.clone().map(TokenSource::Command);
        self.token_file.clone().map(TokenSource::File).or(command)
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        if self.token_file.is_some() && self.token_command.is_some() {
            return Err("it has a token file and a token command: keep one".to_owned());
        }
        self.endpoints().map(drop)
    }
}

/// The directory `meridian` in the user's configuration directory.
#[derive(Clone, Debug)]
pub(crate) struct Contexts {
    directory: PathBuf,
}

impl Contexts {
    /// Fails for a process without a home directory.
    pub(crate) fn of_user() -> Result<Self, Error> {
        let absolute = |value: Option<OsString>| value.map(PathBuf::from).filter(|path| path.is_absolute());
        let base = absolute(env::var_os("XDG_CONFIG_HOME"))
            .or_else(|| Some(absolute(env::var_os("HOME"))?.join(".config")))
            .ok_or(Error::Options("contexts need a directory: set HOME or XDG_CONFIG_HOME"))?;
        Ok(Self { directory: base.join("meridian") })
    }

    pub(crate) fn names(&self) -> Result<Vec<ContextName>, Error> {
        let folder = self.folder();
        let entries = match fs::read_dir(&folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(|error| cannot("read", &folder, &error))?,
        };
        let name = |entry: fs::DirEntry| entry.file_name().to_str()?.strip_suffix(".toml")?.parse().ok();
        let mut names: Vec<_> = entries.flatten().filter_map(name).collect();
        names.sort();
        Ok(names)
    }

    pub(crate) fn load(&self, name: &ContextName) -> Result<Context, Error> {
        let path = self.file(name);
        let text = match text::read_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(self.unknown(name)),
            text => text.map_err(|error| cannot("read", &path, &error))?,
        };
        let broken = |why: &str| invalid(format!("context {name} in {} is unusable: {why}", path.display()));
        // The error's full text quotes the line, which may hold a token.
        let mut context: Context = toml::from_str(&text).map_err(|error| broken(error.message()))?;
        context.check().map_err(|why| broken(&why))?;
        let Context { ca, client_certificate, client_key, token_file, .. } = &mut context;
        for path in [ca, client_certificate, client_key, token_file].into_iter().flatten() {
            *path = match (path.strip_prefix("~"), env::var_os("HOME")) {
                (Ok(rest), Some(home)) => Path::new(&home).join(rest),
                _ => self.folder().join(&*path),
            };
        }
        Ok(context)
    }

    /// Creates or replaces a context. With `token`, the context gets a token file of its own. Returns what is stored.
    pub(crate) fn store(
        &self,
        name: &ContextName,
        mut context: Context,
        token: Option<&Secret>,
    ) -> Result<Context, Error> {
        let own_token = self.token_file(name);
        if token.is_some() {
            context.token_file = Some(own_token.clone());
        }
        let refused = |why: String| invalid(format!("context {name} is not stored, because {why}"));
        context.check().map_err(refused)?;
        let text = toml::to_string(&context).map_err(|error| refused(error.to_string()))?;
        match token {
            Some(token) => write(&own_token, &format!("{}\n", token.trimmed()))?,
            None if context.token_file.as_ref() == Some(&own_token) => {}
            None => remove(&own_token)?,
        }
        write(&self.file(name), &text)?;
        Ok(context)
    }

    /// Also removes the token that [`Contexts::store`] has written.
    pub(crate) fn remove(&self, name: &ContextName) -> Result<(), Error> {
        if self.selected().is_ok_and(|selected| selected.as_ref() == Some(name)) {
            self.select(None)?;
        }
        if !self.file(name).exists() {
            return Err(self.unknown(name));
        }
        remove(&self.token_file(name))?;
        remove(&self.file(name))
    }

    /// The context of commands that name neither a context nor endpoints.
    pub(crate) fn selected(&self) -> Result<Option<ContextName>, Error> {
        use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
        let path = self.selection();
        let text = match text::read_file(&path) {
            // A service may run with the home directory of another user.
            Err(error) if matches!(error.kind(), NotFound | NotADirectory | PermissionDenied) => {
                return Ok(None);
            }
            text => text.map_err(|error| cannot("read", &path, &error))?,
        };
        let name = Some(text.trim()).filter(|name| !name.is_empty());
        name.map(str::parse).transpose().map_err(|why| invalid(format!("{}: {why}", path.display())))
    }

    pub(crate) fn select(&self, name: Option<&ContextName>) -> Result<(), Error> {
        let Some(name) = name else { return remove(&self.selection()) };
        self.load(name)?;
        write(&self.selection(), &format!("{name}\n"))
    }

    pub(crate) fn file(&self, name: &ContextName) -> PathBuf {
        self.folder().join(format!("{name}.toml"))
    }

    fn token_file(&self, name: &ContextName) -> PathBuf {
        self.folder().join(format!("{name}.token"))
    }

    fn folder(&self) -> PathBuf {
        self.directory.join("contexts")
    }

    fn selection(&self) -> PathBuf {
        self.directory.join("selected-context")
    }

    fn unknown(&self, name: &ContextName) -> Error {
        invalid(format!(
            "{} has no context {name}: `meridian context list` shows what there is, and `meridian context set {name} \
             --endpoints https://HOST:PORT` creates it",
            self.folder().display()
        ))
    }
}

/// Stores the context of a new cluster. It neither replaces a context nor selects one.
pub fn create_context(
    name: &str,
    endpoints: Vec<String>,
    tls: TlsFiles,
    token_file: PathBuf,
) -> Result<(), Error> {
    let (contexts, name) = (Contexts::of_user()?, name.parse().map_err(invalid)?);
    if contexts.file(&name).exists() {
        return Err(invalid(format!("context {name} exists already")));
    }
    let TlsFiles { ca, certificate: client_certificate, key: client_key } = tls;
    let context = Context {
        endpoints,
        ca,
        client_certificate,
        client_key,
        token_file: Some(token_file),
        ..Context::default()
    };
    contexts.store(&name, context, None).map(drop)
}

pub(crate) fn write(path: &Path, text: &str) -> Result<(), Error> {
    let folder = path.parent().expect("the files of contexts are in a directory");
    let written = DirBuilder::new().recursive(true).mode(0o700).create(folder).and_then(|()| {
        let mut file = tempfile::NamedTempFile::new_in(folder)?;
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist(path).map(drop).map_err(|failed| failed.error)
    });
    written.map_err(|error| cannot("write", path, &error))
}

fn remove(path: &Path) -> Result<(), Error> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(cannot("remove", path, &error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn cannot(verb: &str, path: &Path, error: &io::Error) -> Error {
    invalid(format!("cannot {verb} {}: {error}", path.display()))
}

fn invalid(message: String) -> Error {
    Error::Invalid { message }
}
