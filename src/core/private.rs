//! Files and directories that only the user can read. On Windows, that holds below the user's profile.

pub use crate::os::{make_private_dir as make_directory, private_file as file};
