//! Accepts and closes client connections.

use super::*;
use crate::server::request_error::TOO_MANY_CLIENTS;

impl EventLoop {
    /// Accepts waiting clients. When there are no file descriptors left, the next tick tries again.
    pub(super) fn accept(&mut self) {
        while let Some(Ok((socket, address))) = self.listener.as_ref().map(TcpListener::accept) {
            // Send small replies at once. If the option cannot be set, they are only delayed.
            let _ = socket.set_nodelay(true);
            keep_alive(&socket, self.state.parameters.keep_alive());
            let local = socket.local_addr().map_or_else(|_| String::new(), |it| it.to_string());
            // On an error, the socket is dropped, which closes the client's connection.
            let _ = self.add_connection(
                Box::new(socket),
                address.to_string(),
                local,
                /* is_owner */ false,
                None,
            );
        }

        while let Some(Ok((socket, _))) = self.local_listener.as_ref().map(UnixListener::accept) {
            let address = self.state.dir.display().to_string();
            let _ = self.add_connection(
                Box::new(socket),
                address,
                String::new(),
                /* is_owner */ true,
                None,
            );
        }
    }

    fn has_room_for_client(&self) -> bool {
        let clients = self.state.clients.lock().len() as u64;
        // A forwarded client takes a second socket, and a change of the leader can forward every client.
        let sockets = match self.state.node.get() {
            Some(node) => 2 * (clients + node.forwarded_count() as u64),
            None => clients,
        };
        clients < self.state.parameters.clients_max() && sockets < sockets_max()
    }

    /// Sets up a connection. With `is_owner`, the client has the rights of the user who runs the
    /// server.
    pub(super) fn add_connection(
        &mut self,
        mut socket: Box<dyn Socket>,
        address: String,
        local_address: String,
        is_owner: bool,
        forwarded: Option<ForwardedSession>,
    ) -> io::Result<()> {
        let state = &self.state;
        count(&state.stats.connections, 1);
        if !is_owner && !self.has_room_for_client() {
            count(&state.stats.rejected, 1);
            let reply = format!("-{TOO_MANY_CLIENTS}\r\n");
            return io::Write::write_all(&mut socket, reply.as_bytes());
        }

        self.last_id += 1;
        let now_ms = state.ticks_ms();
        let info = ClientInfo {
            id: self.last_id,
            address,
            local_address,
            is_owner,
            since_ms: now_ms,
            active_ms: now_ms,
            protocol: 2,
            ..ClientInfo::default()
        };
        let mut client = Box::new(Client::new(info));
        client.session.user = (is_owner || !state.requires_auth()).then(|| Arc::clone(&OWNER));
        // List the client before it gets its user, so that a reload of the users file checks it.
        state.clients.lock().insert(self.last_id, Arc::clone(&client.session.info));

        let index = self.free.last().copied().unwrap_or(self.connections.len());
        let continued = forwarded.map_or(Ok(()), |it| it.apply(&mut client.session, state));
        let registered = match continued {
            Ok(()) => {
                let both = Interest::READABLE | Interest::WRITABLE;
                self.poll.registry().register(&mut *socket, Token(index), both)
            }
            Err(refusal) => {
                let reply = format!("-{}\r\n", refusal.into_text().unwrap_or_default());
                io::Write::write_all(&mut socket, reply.as_bytes())
                    .and(Err(io::ErrorKind::ConnectionRefused.into()))
            }
        };
        if registered.is_err() {
            state.clients.lock().remove(&self.last_id);
            return registered;
        }

        self.free.pop();
        if index == self.connections.len() {
            self.connections.push(None);
        }
        self.connections[index] = Some(Connection::new(socket, client));
        self.schedule(index);
        Ok(())
    }

    /// Closes a connection. Its client must not be on a worker thread or in a commit group.
    pub(super) fn close(&mut self, index: usize) {
        let Some(mut connection) = self.connections[index].take() else { return };
        self.clients_memory -= connection.memory_size;
        // Ignore an error: the file descriptor is about to be closed anyway.
        let _ = self.poll.registry().deregister(&mut *connection.socket);
        if let Some(mut client) = connection.client {
            client.return_memory(&mut self.spare);
            client.session.reset(&self.state);
            self.state.clients.lock().remove(&client.session.id);
        }
        self.free.push(index);
    }
}
