//! Chooses the places for what a process keeps outside a ledger: its backlog, and an agent's blocks.

use std::path::PathBuf;

use tollgate_reload::Role;

use super::data_dir;
use super::sockets::Sockets;

/// How the paths of the backlog may start. The process writes to the first, and reads them all.
pub(super) fn backlog(data: Option<PathBuf>, role: Role, sockets: &Sockets) -> Vec<PathBuf> {
    if let Some(dir) = data {
        return vec![dir.join("costs")];
    }
    let mut places = Vec::new();
    // A node without a data directory was told to keep nothing that lasts.
    if role != Role::Node
        && let Some(socket) = &sockets.admin_socket
    {
        places.extend(data_dir::of_backlog(socket.path()));
    }
    places.extend(beside_socket(sockets, "costs"));
    places
}

/// An agent has no data directory, so it keeps its blocks beside its admin socket.
pub(super) fn blocks(sockets: &Sockets) -> Option<PathBuf> {
    beside_socket(sockets, "blocks")
}

fn beside_socket(sockets: &Sockets, extension: &str) -> Option<PathBuf> {
    let path = sockets.admin_socket.as_ref()?.path();
    // An abstract socket has no file.
    if path.exists() { Some(path.with_added_extension(extension)) } else { None }
}
