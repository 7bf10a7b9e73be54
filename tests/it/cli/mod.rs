//! The command line on its machine: installation, services, settings and output.

mod installation;
mod sandbox;

mod lab {
    mod accounts;
    mod blocked_output;
    mod environments;
    mod many_keys;
    mod own_swarm;
    mod scripts;
    mod service;
    mod several_swarms;
    mod variables;
    mod watches;
}
