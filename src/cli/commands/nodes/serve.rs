//! `serve`: answers clients of other protocols, beside an application and without a node.

use clap::{ArgMatches, Args};

use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::local::signals::Signals;
use crate::options::cache::PortCache;
use crate::options::redis::{Redis, introduce};
use crate::options::tls::Tls;
use crate::output::exit::Failure;
use crate::output::render::Output;

/// Accept Redis clients on a machine that has no node
#[derive(Debug, Args)]
#[command(after_help = "\
Run this command on the machine of an application that uses Redis. It stores nothing, and runs until Ctrl-C.

  roundtable serve --redis                          the swarm of this machine
  roundtable serve --redis --server @swarm.ticket   the ticket's swarm

A node can accept Redis clients directly: `roundtable up --redis`.")]
pub(crate) struct Serve {
    #[command(flatten)]
    pub(crate) redis: Redis,
    #[command(flatten)]
    tls: Tls,
    #[command(flatten)]
    cache: PortCache,
}

impl Command for Serve {
    fn check(&self, _: &ArgMatches) -> Result<(), String> {
        if self.redis.is_wanted() { Ok(()) } else { Err("say what to serve: --redis [ADDRESS]".to_owned()) }
    }

    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let mut signals = Signals::new()?;
        let tls = self.tls.certificate(self.redis.is_wanted())?;
        let Some(listener) = self.redis.listen(tls.clone(), &[]).await? else { return Ok(()) };
        let session = connect(target).await?;
        output.detach()?;
        let server = listener.serve(&self.cache.client(&session.client));
        introduce(&server, tls.is_some(), output)?;
        let ended = tokio::select! {
            _ = signals.next() => Ok(()),
            failure = session.outdated_secret() => Err(failure),
        };
        server.stop().await;
        ended
    }
}
