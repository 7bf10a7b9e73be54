//! Gives the user the link to the page of an HTTP port. The link has the port's token, so a terminal gets the link, and
//! any other output, which may be a log, gets the path of a private file.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::{host_name, state};
use crate::os;
use crate::output::event::EventJson;
use crate::output::render::{Output, note};
use roundtable_core::hidden::Hidden;
use roundtable_core::private;
use roundtable_net::rendezvous::Rendezvous;
use roundtable_ports::http::Server;

/// The file's name in the directory of a service.
pub(crate) const OF_SERVICE: &str = "link";
/// The folder of these files below the user's state directory.
const FOLDER: &str = "links";

/// The directories that a server was given. The first one gets the file; without any, the user's state directory does.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LinkDirectories<'a> {
    pub(crate) service: Option<&'a Path>,
    pub(crate) runtime: Option<&'a Path>,
}

/// A saved link. Dropping this deletes the file.
#[derive(Debug)]
pub(crate) struct LinkFile {
    path: PathBuf,
    link: Hidden<String>,
}

/// Says where the page is. Only a token that `is_new` at this start is shown or saved. Keep the file while the server runs.
pub(crate) fn introduce(
    server: &Server,
    is_new: bool,
    directories: LinkDirectories<'_>,
    output: Output,
) -> io::Result<Option<LinkFile>> {
    let warn = |error: &io::Error| {
        note(&output.warning(&format!(
            "WARNING: the HTTP port serves, but the link with its token was not saved ({error}). To use a token, write \
             one into a file and give it with --http-token-file."
        )));
    };
    let save = || LinkFile::save(server.link(), server.address(), directories).inspect_err(warn).ok();
    let saved = if is_new && !output.terminal { save() } else { None };
    let link_file = saved.as_ref().map(|file| file.path.as_path());
    let (link, rest) = match link_file {
        Some(path) => (server.page(), format!("#TOKEN, with the whole link in {}", path.display())),
        None if !is_new => (server.page(), "#TOKEN, with the token from the file".to_owned()),
        None if output.terminal => (server.link(), String::new()),
        None => (server.page(), "#TOKEN".to_owned()),
    };
    output.introduce(
        || format!("see the swarm at {link}{rest}"),
        || EventJson::Http { address: server.address().to_string(), link, link_file }.json(),
    )?;
    if link.starts_with("http:") && !server.address().ip().is_loopback() {
        note(&output.warning(
            "HTTP is not encrypted, so others on the network can read the token. Use `up --tls-cert`, or a proxy \
             with TLS.",
        ));
    }
    Ok(saved)
}

impl LinkFile {
    /// Saves the link of the port at this address, so that only this user can read it.
    fn save(link: &str, address: SocketAddr, directories: LinkDirectories<'_>) -> io::Result<Self> {
        let at = |path: &Path, error| io::Error::other(format!("{}: {error}", path.display()));
        let path = match directories {
            LinkDirectories { service: Some(service), .. } => service.join(OF_SERVICE),
            LinkDirectories { runtime: Some(runtime), .. } => {
                Rendezvous::open(Some(runtime.to_owned()))?;
                std::path::absolute(runtime)?.join(name(address))
            }
            _ => {
                let folder =
                    state::directory().ok_or_else(|| io::Error::other(os::words::NO_HOME))?.join(FOLDER);
                private::make_directory(&folder).map_err(|error| at(&folder, error))?;
                folder.join(name(address))
            }
        };
        let link = Hidden(link.to_owned());
        state::write_private(&path, &link).map_err(|error| at(&path, error))?;
        Ok(Self { path, link })
    }
}

impl Drop for LinkFile {
    fn drop(&mut self) {
        // The next server at this address may have replaced the file already.
        if fs::read_to_string(&self.path).is_ok_and(|text| text.trim_end() == self.link.0) {
            // If the file stays, its token is no longer valid.
            drop(fs::remove_file(&self.path));
        }
    }
}

/// The name has the host's, because machines may share a home directory.
fn name(address: SocketAddr) -> String {
    let name = format!("{}-{}-{}.link", host_name().unwrap_or_default(), address.ip(), address.port());
    name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-")
}

#[cfg(test)]
#[test]
fn a_server_deletes_its_own_link_but_not_that_of_the_next_one() {
    let service = tempfile::tempdir().unwrap();
    let directories = LinkDirectories { service: Some(service.path()), runtime: None };
    let save = |link| LinkFile::save(link, ([127, 0, 0, 1], 1).into(), directories).unwrap();
    let (old, new) = (save("old"), save("new"));
    let path = new.path.clone();
    drop(old);
    assert_eq!(fs::read_to_string(&path).unwrap(), "new\n");
    assert!(os::is_private(&path));
    drop(new);
    assert!(!path.exists());
}
