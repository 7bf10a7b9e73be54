//! `dashboard`: shows the swarm in a browser, without a port on any node.

use std::process::Stdio;

use clap::Args;

use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::local::link_file::{self, LinkDirectories};
use crate::local::signals::Signals;
use crate::options::http::Guard;
use crate::output::exit::Failure;
use crate::output::render::{Output, note};
use roundtable_ports::http::Address;

/// See the swarm in a browser
#[derive(Debug, Args)]
#[command(after_help = "\
Serves the page from this process, until Ctrl-C. The link contains a token: whoever has it can read and write the \
swarm as long as this command runs. The browser that the command opens gets a single-use code instead of the token.

A node can serve the same page, and also metrics: `roundtable up --http`.")]
pub(crate) struct Dashboard {
    /// Serve the page at this address; by default at 127.0.0.1:7480 or the next free port
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<Address>,
    /// Only print the link
    #[arg(long)]
    no_open: bool,
    #[command(flatten)]
    guard: Guard,
}

impl Command for Dashboard {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let mut signals = Signals::new()?;
        let session = connect(target).await?;
        let _telling = session.tell_of_outdated_secret();
        let listener = self.guard.listen(self.listen.unwrap_or_default(), &[]).await?;
        let server = listener.serve(&session.client);
        let directories = LinkDirectories { service: None, runtime: target.runtime_dir.as_deref() };
        let _link_file = link_file::introduce(&server, self.guard.has_new_token(), directories, output)?;
        if !self.no_open && !open(&server.link_for_browser()) {
            note("open the link in a browser");
        }
        signals.next().await;
        server.stop().await;
        Ok(())
    }
}

/// Opens a link in the user's browser. `false`: there is none.
fn open(link: &str) -> bool {
    let Some(mut browser) = crate::os::browser().map(tokio::process::Command::from) else { return false };
    browser.arg(link).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().is_ok()
}
