//! Sockets: listening, connecting, receiving, sending.
//!
//! Must not know frames. Sockets are TCP. Receives are operations of the ring; sends are
//! non-blocking system calls (see `send_chunks`). A [`TcpStream`] may move to another thread while it
//! has no operation in flight.

use crate::buffer::PooledBuffer;
use crate::descriptor::SharedFd;
use crate::driver::{IoOperationFuture, Syscall};
use crate::executor::with_core;
use crate::in_flight::{IoOperationResources, RawSocketAddress};
use rustix::io::ioctl_fionbio;
use rustix::net::{
    self, AddressFamily, RecvFlags, Shutdown, SocketAddrAny, SocketFlags, SocketType, sockopt,
};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd, FromRawFd, OwnedFd};
use std::time::Duration;

pub use crate::host_names::{has_moved, prefetch, resolve};
pub use crate::send_chunks::Piece;

/// The kernel takes the value of a socket option as an int.
const OPTION_VALUE_MAX: u32 = i32::MAX as u32;

/// A listening TCP socket.
#[derive(Clone, Debug)]
pub struct TcpListener {
    descriptor: SharedFd,
}

impl TcpListener {
    /// Listens on `address` with a queue of up to `backlog` unaccepted connections. The IPv6
    /// wildcard address (`::`) includes IPv4.
    pub fn bind(address: SocketAddr, backlog: u32) -> io::Result<Self> {
        let descriptor = new_socket(address)?;
        sockopt::set_socket_reuseaddr(&descriptor, true)?;
        if address.is_ipv6() {
            sockopt::set_ipv6_v6only(&descriptor, false)?;
        }
        net::bind(&descriptor, &address)?;
        net::listen(&descriptor, i32::try_from(backlog).unwrap_or(i32::MAX))?;
        Ok(Self { descriptor })
    }

    /// Converts a listener of the standard library, which must be in blocking mode (the default).
    pub fn from_std(listener: std::net::TcpListener) -> Self {
        Self {
            descriptor: SharedFd::new(listener.into()),
        }
    }

    /// The same socket with another descriptor, for a thread that has no [`crate::Runtime`].
    pub fn try_clone_to_std(&self) -> io::Result<std::net::TcpListener> {
        Ok(self.descriptor.as_fd().try_clone_to_owned()?.into())
    }

    /// The listening address.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        local_name(&self.descriptor)
    }

    /// Stops listening: accepts in flight fail, and the address becomes free.
    pub fn shutdown(&self) {
        // Its only failure is a socket that is closed already.
        let _ = net::shutdown(&self.descriptor, Shutdown::Both);
    }

    /// Returns the next connection and its peer's address. IPv4 peers have an IPv4 address even if
    /// the listener uses IPv6.
    ///
    /// Drop the future only together with the listener: until the kernel has cancelled the accept,
    /// it can consume the wake-up that another accept waits for.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let mut peer = Box::new(RawSocketAddress::empty());
        let accept = Syscall::Accept {
            name: (&raw mut peer.storage).cast(),
            len: &raw mut peer.len,
        };
        let held = IoOperationResources::Accept(self.descriptor.clone(), peer);
        // SAFETY: name and length are on the heap behind the address that is held.
        let accepted = unsafe { IoOperationFuture::start(accept, held) }.await;
        let raw = accepted.result()?;
        // SAFETY: the kernel just created it, and nothing else owns it.
        let fd = unsafe { OwnedFd::from_raw_fd(raw as i32) };
        let stream = TcpStream {
            descriptor: SharedFd::new(fd),
        };
        let IoOperationResources::Accept(_, peer) = accepted.held else {
            unreachable!("an accept")
        };
        let peer = peer.to_socket_addr()?;
        match peer.ip().to_canonical() {
            IpAddr::V4(ip) => Ok((stream, (ip, peer.port()).into())),
            IpAddr::V6(_) => Ok((stream, peer)),
        }
    }
}

/// A connected TCP socket. Clones are the same socket.
#[derive(Clone, Debug)]
pub struct TcpStream {
    descriptor: SharedFd,
}

/// Resolves names by /etc/hosts and DNS only, whatever /etc/nsswitch.conf lists.
///
/// A program with a static glibc must call this before its first lookup. It would otherwise load the
/// machine's modules, and with them a second C library of another version.
pub fn resolve_without_nss_modules() {
    #[cfg(target_env = "gnu")]
    {
        use libc::{c_char, c_int};
        unsafe extern "C" {
            fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
        }
        // SAFETY: both strings are static and end with a zero. It fails only for unknown databases.
        unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
    }
}

/// Connects to `address`.
pub async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let descriptor = new_socket(address)?;
    let name = Box::new(SocketAddrAny::from(address));
    let connect = Syscall::Connect {
        name: name.as_ptr().cast(),
        len: name.addr_len(),
    };
    let held = IoOperationResources::Address(descriptor.clone(), name);
    // SAFETY: the name is on the heap behind the address that is held.
    unsafe { IoOperationFuture::start(connect, held) }
        .await
        .result()?;
    TcpStream::from_descriptor(descriptor)
}

impl TcpStream {
    /// Converts a connected socket of the standard library.
    pub fn from_std(stream: std::net::TcpStream) -> io::Result<Self> {
        Self::from_descriptor(SharedFd::new(stream.into()))
    }

    /// Sets non-blocking mode, so that `sendfile` does not block. Operations of the ring still
    /// wait.
    fn from_descriptor(descriptor: SharedFd) -> io::Result<Self> {
        ioctl_fionbio(&descriptor, true)?;
        Ok(Self { descriptor })
    }

    pub(crate) fn descriptor(&self) -> &SharedFd {
        &self.descriptor
    }

    /// Receives once and appends to `buffer`, which grows to the next size if full. Returns the
    /// number of appended bytes: 0 when the peer has closed its side.
    ///
    /// Dropping the future can lose bytes, so do that only to close the connection.
    pub fn recv(
        &self,
        buffer: PooledBuffer,
    ) -> impl Future<Output = (io::Result<usize>, PooledBuffer)> {
        self.recv_at_most(buffer, usize::MAX)
    }

    /// Like [`recv`](Self::recv), but receives at most `bytes_max` bytes; the rest stays in the
    /// socket.
    pub async fn recv_at_most(
        &self,
        mut buffer: PooledBuffer,
        bytes_max: usize,
    ) -> (io::Result<usize>, PooledBuffer) {
        loop {
            buffer.make_room();
            let spare = buffer.spare_mut();
            let receive = Syscall::Receive {
                into: spare.as_mut_ptr(),
                len: u32::try_from(spare.len().min(bytes_max)).unwrap_or(u32::MAX),
                expects_wait: buffer.is_empty(),
            };
            let held = IoOperationResources::Buffer(self.descriptor().clone(), buffer);
            // SAFETY: the spare capacity is on the heap behind the buffer that is held.
            let done = unsafe { IoOperationFuture::start(receive, held) }.await;
            let received = done.result();
            let IoOperationResources::Buffer(_, returned) = done.held else {
                unreachable!("a receive")
            };
            buffer = returned;
            match received {
                Ok(bytes) => {
                    buffer.advance(bytes as usize);
                    return (Ok(bytes as usize), buffer);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    // Some kernels do not wait if the socket is in non-blocking mode.
                    if let Err(error) = self.ready(libc::POLLIN).await {
                        return (Err(error), buffer);
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return (Err(error), buffer),
            }
        }
    }

    /// Appends up to `bytes_max` bytes that have arrived to a buffer with room, and returns their number. `WouldBlock`
    /// if there are none. No other receive may be in flight.
    pub fn recv_now(&self, buffer: &mut PooledBuffer, bytes_max: usize) -> io::Result<usize> {
        let spare = buffer.spare_mut();
        let len = spare.len().min(bytes_max);
        let (bytes, _) = net::recv(&self.descriptor, &mut spare[..len], RecvFlags::DONTWAIT)?;
        buffer.advance(bytes);
        Ok(bytes)
    }

    /// Number of bytes waiting in the receive buffer.
    pub fn unreceived_bytes(&self) -> io::Result<usize> {
        self.queued_bytes(libc::FIONREAD)
    }

    /// Number of sent bytes that the peer's kernel has not acknowledged.
    pub fn unacknowledged_bytes(&self) -> io::Result<usize> {
        self.queued_bytes(libc::TIOCOUTQ)
    }

    /// The time since the kernel last sent data to the peer.
    pub fn since_last_send(&self) -> io::Result<Duration> {
        let last_data_sent = self.tcp_info()?[11];
        Ok(Duration::from_millis(last_data_sent.into()))
    }

    /// The kernel's estimate of the round-trip time. On a new connection it is that of the handshake.
    pub fn round_trip(&self) -> io::Result<Duration> {
        let rtt = self.tcp_info()?[17];
        Ok(Duration::from_micros(rtt.into()))
    }

    /// `tcp_info` up to `tcpi_rtt`. The libraries of C differ in its later fields.
    fn tcp_info(&self) -> io::Result<[u32; 18]> {
        let mut info = [0; _];
        let (socket, mut len) = (
            self.descriptor().raw(),
            size_of_val(&info) as libc::socklen_t,
        );
        let into = info.as_mut_ptr().cast();
        // SAFETY: the kernel writes at most `len` bytes through the pointer during the call.
        check(unsafe {
            libc::getsockopt(socket, libc::IPPROTO_TCP, libc::TCP_INFO, into, &mut len)
        })?;
        Ok(info)
    }

    fn queued_bytes(&self, request: libc::Ioctl) -> io::Result<usize> {
        let mut bytes: libc::c_int = 0;
        // SAFETY: both requests write an int through the pointer during the call.
        check(unsafe { libc::ioctl(self.descriptor().raw(), request, &raw mut bytes) })?;
        Ok(usize::try_from(bytes).unwrap_or(0))
    }

    /// Waits until the socket is ready for `events` or has failed.
    pub(crate) async fn ready(&self, events: libc::c_short) -> io::Result<()> {
        IoOperationFuture::on_descriptor(Syscall::WaitReady { events }, self.descriptor().clone())
            .await
            .result()
            .map(drop)
    }

    /// Closes both directions: receives in flight return 0, sends fail, and the peer sees the end.
    /// Has no effect on closed sockets.
    pub fn shutdown(&self) {
        // Its only failure is a socket that is closed already.
        let _ = net::shutdown(&self.descriptor, Shutdown::Both);
    }

    /// Lets the peer see the end after all that was sent. Receives go on.
    pub fn finish_sending(&self) {
        let _ = net::shutdown(&self.descriptor, Shutdown::Write);
    }

    /// Returns the stream for another thread. Its events no longer wake this one, as they would with epoll.
    ///
    /// # Panics
    /// Outside of a runtime.
    pub fn hand_over(&self) -> TcpStream {
        with_core(|core| core.driver.borrow_mut().forget(self.descriptor()));
        self.clone()
    }

    /// Sends small segments at once (`TCP_NODELAY`).
    pub fn set_nodelay(&self) -> io::Result<()> {
        Ok(sockopt::set_tcp_nodelay(self, true)?)
    }

    /// Ends the connection when the peer's machine has acknowledged nothing for `timeout`, also while nothing is sent
    /// (`TCP_USER_TIMEOUT`, `SO_KEEPALIVE`).
    pub fn set_silence_timeout(&self, timeout: Duration) -> io::Result<()> {
        let ms = timeout.as_millis().min(OPTION_VALUE_MAX.into()) as u32;
        sockopt::set_tcp_user_timeout(self, ms)?;
        sockopt::set_tcp_keepidle(self, Duration::from_secs(1))?;
        sockopt::set_tcp_keepintvl(self, Duration::from_secs(1))?;
        Ok(sockopt::set_socket_keepalive(self, true)?)
    }

    /// Limits the kernel's send buffer (`SO_SNDBUF`).
    pub fn set_send_buffer_bytes(&self, bytes: u32) -> io::Result<()> {
        let bytes = bytes.min(OPTION_VALUE_MAX) as usize;
        Ok(sockopt::set_socket_send_buffer_size(self, bytes)?)
    }

    /// Limits the kernel's receive buffer (`SO_RCVBUF`).
    pub fn set_receive_buffer_bytes(&self, bytes: u32) -> io::Result<()> {
        let bytes = bytes.min(OPTION_VALUE_MAX) as usize;
        Ok(sockopt::set_socket_recv_buffer_size(self, bytes)?)
    }

    /// This side's address.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        local_name(self.descriptor())
    }
}

impl AsFd for TcpStream {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.descriptor.as_fd()
    }
}

impl RawSocketAddress {
    fn empty() -> Self {
        // SAFETY: sockaddr_storage is plain data for which zeroes mean an unspecified family.
        let storage: libc::sockaddr_storage = unsafe { std::mem::zeroed() };
        Self {
            storage,
            len: size_of::<libc::sockaddr_storage>() as libc::socklen_t,
        }
    }

    /// The address that an accept has written.
    fn to_socket_addr(&self) -> io::Result<SocketAddr> {
        // SAFETY: all of the storage is initialised, and the length is within it.
        let name = unsafe { SocketAddrAny::read((&raw const self.storage).cast(), self.len) };
        Ok(SocketAddr::try_from(name)?)
    }
}

fn new_socket(address: SocketAddr) -> io::Result<SharedFd> {
    let family = match address {
        SocketAddr::V4(_) => AddressFamily::INET,
        SocketAddr::V6(_) => AddressFamily::INET6,
    };
    let socket = net::socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    Ok(SharedFd::new(socket))
}

fn local_name(descriptor: &SharedFd) -> io::Result<SocketAddr> {
    Ok(SocketAddr::try_from(net::getsockname(descriptor)?)?)
}

fn check(rc: libc::c_int) -> io::Result<()> {
    if rc < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(())
    }
}
