use roundtable::{Connection, Contents};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let host = std::env::args().nth(1).ok_or("usage: web HOST")?;
    let client = Connection::builder().connect().await?.client();
    let client = client.with_deadline(std::time::Duration::from_secs(30));

    let _registered = client.register(format!("web/{host}"), format!("{host}:8000")).await?;
    let mut servers = client.mirror("web/").await?;
    let mut config = client.mirror("config/").await?;
    loop {
        let (alive, banner) = (servers.values(), config.get("config/banner")?);
        let addresses: Vec<_> = alive.iter().filter_map(|server| server.as_str()).collect();
        let banner = banner.as_deref().and_then(Contents::as_str).unwrap_or("Welcome");
        println!("{banner}, at {}", addresses.join(" and "));
        tokio::select! {
            changed = servers.changed() => changed?,
            changed = config.changed() => changed?,
        }
    }
}
