//! Joins flags, variables and a context into the options of a client.
//!
//! Flags and variables win. The token of a context goes only to that context's endpoints.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::Duration;

use meridian_client::{Client, Endpoint, Error, Options, Secret, Tls};

use crate::context::{self, Context, ContextName, Contexts};
use crate::credential_files::{self, Reloaded, TlsFiles};
use crate::global::Global;
use crate::output::Output;
use crate::pipeline::Pipeline;
use crate::token::{self, TokenSource};

/// How a command reaches its cluster.
#[derive(Clone, Debug)]
pub struct Connection {
    pub options: Options,
    pub(crate) source: Option<TokenSource>,
    /// Set if the token is that of a pipeline's context.
    pipeline: Option<Pipeline>,
    tls_files: TlsFiles,
}

impl Connection {
    /// For options that were read from these files.
    pub fn of_files(options: Options, token_file: Option<PathBuf>, tls_files: TlsFiles) -> Self {
        let source = token_file.filter(|path| path.is_file()).map(TokenSource::File);
        Self { options, source, pipeline: None, tls_files }
    }

    /// Gives `client` the token of this connection again on SIGHUP, and its certificates when they change.
    pub fn keep_loaded(
        self,
        client: Client,
        tell: impl Fn(Reloaded) + Send + 'static,
    ) -> Pin<Box<dyn Future<Output = Infallible> + Send>> {
        Box::pin(credential_files::keep_loaded(client, self.tls_files, self.options.tls, tell))
    }

    /// The client asks the source of the token again when a node denies it.
    pub fn client(self) -> Result<Client, Error> {
        let Some(source) = self.source else { return Client::new(self.options) };
        Client::renewing(self.options.clone(), move || {
            let (source, pipeline, options) = (source.clone(), self.pipeline.clone(), self.options.clone());
            async move {
                let (Some(pipeline), TokenSource::File(path)) = (pipeline, &source) else {
                    return source.read().await;
                };
                // A node also denies a valid token that lacks a role, which a new one would lack too.
                if let Ok(stored) = source.read().await
                    && Client::new(Options { token: Some(stored.clone()), ..options.clone() })?
                        .who_am_i()
                        .await
                        .is_ok()
                {
                    return Ok(stored);
                }
                let token = pipeline.sign_in(options).await?.token;
                // Without the file, the next command signs in again.
                let _ = context::write(path, token.expose());
                Ok(token)
            }
        })
    }
}

impl Global {
    pub async fn client(&self) -> Result<Client, Error> {
        let client = self.connect().await?.client()?;
        client.prefer_latest_history().await;
        Ok(client)
    }

    /// The options of [`Global::client`], for a caller that needs no renewal of its token.
    pub async fn options(&self) -> Result<Options, Error> {
        Ok(self.connect().await?.options)
    }

    /// Like [`Global::prepare`], with the token of the context.
    pub(crate) async fn connect(&self) -> Result<Connection, Error> {
        let mut connection = self.prepare()?;
        if let (None, Some(source)) = (&connection.options.token, &connection.source) {
            connection.options.token = Some(source.read().await?);
        }
        Ok(connection)
    }

    /// Reads the context and the files that flags name, but not the context's token. Also starts to print the client's
    /// warnings on stderr.
    pub fn prepare(&self) -> Result<Connection, Error> {
        let output = Output::new(self.output);
        output.show_warnings();
        let name = self.context_name()?;
        let context =
            name.as_ref().map(|name| Contexts::of_user()?.load(name)).transpose()?.unwrap_or_default();
        let own = context.endpoints().unwrap_or_default();
        let endpoints = if self.names_endpoints() || own.is_empty() { &self.endpoints } else { &own };
        let mut options = Options {
            token: self.given_token()?,
            deadline: self.deadline,
            tls: self.tls(&context)?,
            ..Options::new(endpoints.iter().cloned())
        };
        if let Some(timeout) = self.attempt_timeout {
            let timeout = bounded_attempt(timeout, &options);
            options.attempt_timeout = timeout;
            options.keepalive.timeout = timeout;
        }
        if self.require_tls
            && let Some(plain) = endpoints.iter().find(|endpoint| !options.speaks_tls(endpoint))
        {
            let message = format!("{plain} is plaintext, and --require-tls forbids that: write https://");
            return Err(Error::Invalid { message });
        }
        let is_own = |endpoint: &Endpoint| {
            let is_as_safe = |known| options.speaks_tls(endpoint) || !options.speaks_tls(known);
            own.iter().any(|known| known.authority() == endpoint.authority() && is_as_safe(known))
        };
        let foreign = endpoints.iter().find(|endpoint| !is_own(endpoint));
        if let (Some(name), Some(foreign)) = (&name, foreign) {
            output.warn(&format!(
                "--endpoints or MERIDIAN_ENDPOINTS names {foreign}, which is not in context {name}: the command goes \
                 there, without the context's token"
            ));
        }
        let source = match given(&self.token_file) {
            // A pipe can be read only once.
            Some(path) => path.is_file().then(|| TokenSource::File(path.to_owned())),
            None if options.token.is_none() && foreign.is_none() => context.token_source(),
            None => None,
        };
        let tls_files = self.tls_files(&context);
        let pipeline = if options.token.is_none() { context.pipeline } else { None };
        Ok(Connection { options, source, pipeline, tls_files })
    }

    /// The context that the command uses. Named endpoints turn off the selected one, so that a script means the same on
    /// every machine.
    pub(crate) fn context_name(&self) -> Result<Option<ContextName>, Error> {
        match self.context.as_deref().filter(|name| !name.is_empty()) {
            Some(name) => name.parse().map(Some).map_err(|message| Error::Invalid { message }),
            None if self.names_endpoints() => Ok(None),
            None => Contexts::of_user().map_or(Ok(None), |contexts| contexts.selected()),
        }
    }

    /// A context with what flags and variables name, apart from a token.
    pub(crate) fn to_context(&self) -> Result<Context, Error> {
        self.to_context_over(Context::default())
    }

    /// Like [`Global::to_context`]. What they do not name comes from `base`.
    pub(crate) fn to_context_over(&self, base: Context) -> Result<Context, Error> {
        let options = Options { tls: self.tls(&base)?, ..Options::new(self.endpoints.clone()) };
        let endpoints = if self.names_endpoints() {
            self.endpoints.iter().map(|it| options.with_scheme(it.clone()).to_string()).collect()
        } else {
            base.endpoints
        };
        if endpoints.is_empty() {
            return Err(Error::Options("a context needs endpoints: add --endpoints https://HOST:PORT"));
        }
        Ok(Context {
            endpoints,
            ca: absolute(&self.ca)?.or(base.ca),
            client_certificate: absolute(&self.client_certificate)?.or(base.client_certificate),
            client_key: absolute(&self.client_key)?.or(base.client_key),
            server_name: self.server_name.clone().filter(|name| !name.is_empty()).or(base.server_name),
            ..Context::default()
        })
    }

    /// The token of `--token-file`, or else of `--token`. An empty variable counts as unset.
    pub(crate) fn given_token(&self) -> Result<Option<Secret>, Error> {
        match given(&self.token_file) {
            Some(path) => token::read_file(path).map(Some),
            None => Ok(self.token.clone().filter(|token| !token.expose().is_empty())),
        }
    }

    fn tls_files(&self, context: &Context) -> TlsFiles {
        let file = |flag, stored| given(flag).or(given(stored)).map(Path::to_owned);
        TlsFiles {
            ca: file(&self.ca, &context.ca),
            certificate: file(&self.client_certificate, &context.client_certificate),
            key: file(&self.client_key, &context.client_key),
        }
    }

    /// Returns `None` without TLS settings, so that the endpoints' schemes decide.
    fn tls(&self, context: &Context) -> Result<Option<Tls>, Error> {
        let server_name =
            [&self.server_name, &context.server_name].into_iter().flatten().find(|it| !it.is_empty());
        let tls = self.tls_files(context).read(server_name.cloned())?;
        let is_asked = tls.ca_pem.is_some() || tls.identity.is_some() || tls.server_name.is_some();
        Ok((is_asked || self.require_tls).then_some(tls))
    }
}

/// A lost node must leave time for another one, or a stop would fail.
fn bounded_attempt(asked: Duration, options: &Options) -> Duration {
    asked.min(options.attempt_timeout.max(options.deadline / 2))
}

pub(crate) fn absolute(path: &Option<PathBuf>) -> Result<Option<PathBuf>, Error> {
    let made = given(path).map(std::path::absolute).transpose();
    made.map_err(|error| Error::Invalid { message: format!("cannot find the current directory: {error}") })
}

fn given(path: &Option<PathBuf>) -> Option<&Path> {
    path.as_deref().filter(|path| !path.as_os_str().is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_attempt_is_cut_to_half_of_the_deadline_but_not_below_the_default() {
        for (asked_s, deadline_s, expected_s) in [(6, 20, 6), (60, 20, 10), (6, 1, 2), (1, 20, 1)] {
            let options = Options { deadline: Duration::from_secs(deadline_s), ..Options::new([]) };
            assert_eq!(bounded_attempt(Duration::from_secs(asked_s), &options).as_secs(), expected_s);
        }
    }
}
