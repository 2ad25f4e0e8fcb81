//! Loads the eBPF programs that load-balance published ports, attaches them, and pins them, so that they continue
//! without the daemon.
//!
//! The pins are below `/sys/fs/bpf/fizz/v1` (BPF's file system: bpf(2)): each map by its name, and each attachment of a
//! program (a BPF link) as `links/PROGRAM-INDEX`, or `links/PROGRAM` if it is not at a network link. A daemon that
//! starts adopts the maps with their contents, and replaces the program of each attachment atomically, so that no
//! packet bypasses the programs.

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use aya::{
    Btf, Ebpf, EbpfLoader,
    programs::{
        BtfTracePoint, CgroupAttachMode, CgroupSockAddr, LinkOrder, Program, ProgramError,
        SchedClassifier, TcAttachType, TestRun, TestRunOptions,
        links::{FdLink, PinnedLink},
        tc::{self, NlOptions, SchedClassifierLink, TcAttachOptions, TcHandle},
    },
    util::KernelVersion,
};
use fizz_io::atomic_file;
use fizz_model::with_causes;
use nix::net::if_::{if_nameindex, if_nametoindex};

use super::{IngressError, error::attach_error};

/// The compiled programs (`ebpf/build.rs`).
pub(super) static OBJECT: &[u8] =
    aya::include_bytes_aligned!(concat!(env!("OUT_DIR"), "/ingress.bpf.o"));

/// The directory of the pins in BPF's file system. An incompatible layout of the maps needs a new version.
const PIN_DIR: &str = "fizz";
const LAYOUT_VERSION: &str = "v1";

/// The mount of BPF's file system.
const BPF_FS: &str = "/sys/fs/bpf";

/// The programs that are attached to the control group, for the sockets of the host's own processes.
const SOCKET_PROGRAMS: [&str; 10] = [
    "connect_v4",
    "connect_v6",
    "sendmsg_v4",
    "sendmsg_v6",
    "recvmsg_v4",
    "recvmsg_v6",
    "getpeername_v4",
    "getpeername_v6",
    "bind_v4",
    "bind_v6",
];

/// The program that traces listening sockets, and its attach point in the kernel.
const LISTENER_PROGRAM: (&str, &str) = ("on_socket_state", "inet_sock_set_state");

/// The priority and the handle by which this daemon recognises its own tc filters.
const FILTER: (u16, TcHandle) = (0xf122, TcHandle::new(0, 0xf122));

/// The size of a classifier's context (`struct __sk_buff` of linux/bpf.h), and the offset of `ifindex` in it.
const CONTEXT_BYTES: usize = 192;
const CONTEXT_IFINDEX_OFFSET: usize = 40;

/// The most bytes by which a program may lengthen a packet: an outer header, or the headers of an ICMP error.
const GROWTH_BYTES_MAX: usize = 256;

/// The role of a network link, which selects its program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// A link to the outside of the cluster, with hardware addresses.
    Outside,
    /// A link to the outside of the cluster without hardware addresses, such as a tunnel.
    OutsideL3,
    /// The node's end of a container's veth pair.
    Container,
    /// The WireGuard device of the mesh between the nodes.
    Mesh,
}

impl Role {
    const ALL: [Self; 4] = [Self::Outside, Self::OutsideL3, Self::Container, Self::Mesh];

    const fn program(self) -> &'static str {
        match self {
            Self::Outside => "from_outside",
            Self::OutsideL3 => "from_outside_flat",
            Self::Container => "from_container",
            Self::Mesh => "from_mesh",
        }
    }
}

/// A network link, and the program for it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AttachPoint {
    /// The link's index.
    pub index: u32,
    /// The link's name.
    pub name: String,
    /// The link's role.
    pub role: Role,
}

/// The loaded programs.
pub(super) struct Programs {
    loaded: Ebpf,
    /// The directory of the pinned attachments.
    link_pins: PathBuf,
    /// The links to which this daemon has attached its programs.
    attached: BTreeSet<AttachPoint>,
}

impl Programs {
    /// Loads the programs, with the pinned maps.
    pub(super) fn load(flows_max: u32) -> Result<Self, IngressError> {
        let pin_dir = Path::new(BPF_FS).join(PIN_DIR).join(LAYOUT_VERSION);
        let link_pins = pin_dir.join("links");
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&link_pins)
            .map_err(|error| IngressError::Pins { path: pin_dir.clone(), error })?;
        let mut loader = EbpfLoader::new();
        let mut loaded = loader
            .default_map_pin_directory(&pin_dir)
            .map_max_entries("flows", flows_max)
            .load(OBJECT)?;
        for role in Role::ALL {
            let program = role.program();
            let classifier: &mut SchedClassifier = get_program(&mut loaded, program)?;
            classifier.load().map_err(|error| IngressError::Program { program, error })?;
        }
        Ok(Self { loaded, link_pins, attached: BTreeSet::new() })
    }

    /// The loaded programs, from which the maps can be taken once.
    pub(super) fn maps(&mut self) -> &mut Ebpf {
        &mut self.loaded
    }

    /// Attaches the programs to these links, and detaches them from all others.
    pub(super) fn attach_all(
        &mut self,
        desired: &BTreeSet<AttachPoint>,
    ) -> Result<(), IngressError> {
        if !desired.is_empty() && self.attached == *desired {
            return Ok(());
        }
        for attach_point in self.attached.difference(desired) {
            if !supports_tcx() {
                remove_filter(&attach_point.name);
            }
        }
        self.attached.retain(|attach_point| desired.contains(attach_point));
        let pins: BTreeSet<String> = desired.iter().map(pin_name).collect();
        for name in self.pinned() {
            let is_program_pin =
                Role::ALL.iter().any(|role| name.starts_with(&format!("{}-", role.program())));
            if is_program_pin && !pins.contains(&name) {
                self.unpin(&name)?;
            }
        }
        for attach_point in desired.difference(&self.attached.clone()) {
            let result = if supports_tcx() {
                self.attach(attach_point)
            } else {
                self.add_filter(attach_point)
            };
            match result {
                Ok(()) => drop(self.attached.insert(attach_point.clone())),
                // The link was removed meanwhile, as a container's may be.
                Err(_) if if_nametoindex(attach_point.name.as_str()) != Ok(attach_point.index) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Attaches a program as a filter of the link's queueing discipline (tc-bpf(8)), for kernels without tcx. The filter
    /// needs no pin to stay.
    fn add_filter(&mut self, attach_point: &AttachPoint) -> Result<(), IngressError> {
        let program = attach_point.role.program();
        let attach_error = attach_error(program, &attach_point.name);
        // The queueing discipline may exist already.
        drop(tc::qdisc_add_clsact(&attach_point.name));
        let classifier: &mut SchedClassifier = get_program(&mut self.loaded, program)?;
        let filter = SchedClassifierLink::attached(
            &attach_point.name,
            TcAttachType::Ingress,
            FILTER.0,
            FILTER.1,
            None,
        );
        let filter = filter.map_err(|error| attach_error(error.to_string()))?;
        let options = NlOptions { priority: FILTER.0, handle: FILTER.1, classid: None };
        let id = classifier
            .attach_to_link(filter)
            .or_else(|_| {
                let options = TcAttachOptions::Netlink(options);
                classifier.attach_with_options(&attach_point.name, TcAttachType::Ingress, options)
            })
            .map_err(|error| attach_error(with_causes(&error)))?;
        // Dropping the link would remove the filter.
        std::mem::forget(classifier.take_link(id));
        Ok(())
    }

    /// Attaches a program by a pinned BPF link.
    fn attach(&mut self, attach_point: &AttachPoint) -> Result<(), IngressError> {
        let program = attach_point.role.program();
        let attach_error = attach_error(program, &attach_point.name);
        let pin = self.link_pins.join(pin_name(attach_point));
        let classifier: &mut SchedClassifier = get_program(&mut self.loaded, program)?;
        if let Ok(pinned) = PinnedLink::from_pin(&pin) {
            let link = FdLink::from(pinned)
                .try_into()
                .map_err(|error| attach_error(format!("{error}")))?;
            // The index may belong to another network link by now. Then the pinned attachment is defunct, and this fails.
            if let Ok(id) = classifier.attach_to_link(link) {
                // The pin keeps the attachment.
                drop(classifier.take_link(id));
                return Ok(());
            }
            fs::remove_file(&pin).map_err(|error| attach_error(error.to_string()))?;
        }
        let options = TcAttachOptions::TcxOrder(LinkOrder::first());
        let id = classifier
            .attach_with_options(&attach_point.name, TcAttachType::Ingress, options)
            .map_err(|error| attach_error(with_causes(&error)))?;
        let link = classifier.take_link(id).map_err(|error| attach_error(with_causes(&error)))?;
        let link: FdLink = link.try_into().map_err(|error| attach_error(format!("{error}")))?;
        link.pin(&pin).map(drop).map_err(|error| attach_error(error.to_string()))
    }

    /// Runs a program on a test packet (bpf(2), `BPF_PROG_TEST_RUN`). Returns the verdict and the rewritten packet.
    /// `link`: the index of the link that it appears to arrive on.
    pub(super) fn run(
        &mut self,
        role: Role,
        link: u32,
        packet: &[u8],
    ) -> Result<(u32, Vec<u8>), IngressError> {
        let program = role.program();
        let mut context = [0; CONTEXT_BYTES];
        context[CONTEXT_IFINDEX_OFFSET..CONTEXT_IFINDEX_OFFSET + 4]
            .copy_from_slice(&link.to_ne_bytes());
        let mut out = vec![0; packet.len() + GROWTH_BYTES_MAX];
        let options = TestRunOptions {
            data_in: Some(packet),
            data_out: Some(&mut out),
            ctx_in: Some(&context),
            ..TestRunOptions::new()
        };
        let classifier: &mut SchedClassifier = get_program(&mut self.loaded, program)?;
        let result = classifier
            .test_run(options)
            .map_err(|error| IngressError::Program { program, error })?;
        out.truncate(result.data_size_out as usize);
        Ok((result.return_value, out))
    }

    /// Attaches the socket programs to a control group: all of them, or none. A kernel may accept only some
    /// (`bpf_set_retval` exists since Linux 5.18), and these would translate one direction without the other.
    pub(super) fn attach_to_cgroup(&mut self, group: &Path) -> Result<(), IngressError> {
        let attached =
            self.load_socket_programs().and_then(|()| self.attach_socket_programs(group));
        if attached.is_err() {
            for name in self.pinned().iter().filter(|name| SOCKET_PROGRAMS.contains(&name.as_str()))
            {
                self.unpin(name)?;
            }
        }
        attached
    }

    fn load_socket_programs(&mut self) -> Result<(), IngressError> {
        for program in SOCKET_PROGRAMS {
            let socket_program: &mut CgroupSockAddr = get_program(&mut self.loaded, program)?;
            socket_program.load().map_err(|error| IngressError::Program { program, error })?;
        }
        Ok(())
    }

    fn attach_socket_programs(&mut self, group: &Path) -> Result<(), IngressError> {
        let file = File::open(group).map_err(IngressError::HostConnections)?;
        for program in SOCKET_PROGRAMS {
            let attach_error = attach_error(program, group.display());
            let socket_program: &mut CgroupSockAddr = get_program(&mut self.loaded, program)?;
            let id = socket_program
                .attach(&file, CgroupAttachMode::Single)
                .map_err(|error| attach_error(with_causes(&error)))?;
            let link =
                socket_program.take_link(id).map_err(|error| attach_error(with_causes(&error)))?;
            let link: FdLink = link.try_into().map_err(|error| attach_error(format!("{error}")))?;
            self.replace(program, link).map_err(|error| attach_error(error.to_string()))?;
        }
        Ok(())
    }

    /// Attaches the program that traces sockets which start or stop listening.
    pub(super) fn attach_to_listeners(&mut self) -> Result<(), IngressError> {
        let (program, event) = LISTENER_PROGRAM;
        let attach_error = attach_error(program, event);
        let kernel_types = Btf::from_sys_fs().map_err(IngressError::NoBtf)?;
        let tracepoint: &mut BtfTracePoint = get_program(&mut self.loaded, program)?;
        tracepoint
            .load(event, &kernel_types)
            .map_err(|error| IngressError::Program { program, error })?;
        // Two attached programs would count each socket twice.
        if self.pinned().iter().any(|name| name == program) {
            self.unpin(program)?;
        }
        let tracepoint: &mut BtfTracePoint = get_program(&mut self.loaded, program)?;
        let id = tracepoint.attach().map_err(|error| attach_error(with_causes(&error)))?;
        let link = tracepoint.take_link(id).map_err(|error| attach_error(with_causes(&error)))?;
        let link: FdLink = link.into();
        link.pin(self.link_pins.join(program))
            .map(drop)
            .map_err(|error| attach_error(error.to_string()))
    }

    /// Pins an attachment in place of the earlier one, which is detached only after that.
    fn replace(&self, name: &str, link: FdLink) -> io::Result<()> {
        let pin = self.link_pins.join(name);
        let old = PinnedLink::from_pin(&pin).ok();
        atomic_file::remove(&pin)?;
        let pinned = link.pin(&pin).map(drop).map_err(io::Error::other);
        drop(old);
        pinned
    }

    fn unpin(&self, name: &str) -> Result<(), IngressError> {
        let path = self.link_pins.join(name);
        fs::remove_file(&path).map_err(|error| IngressError::Pins { path, error })
    }

    fn pinned(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.link_pins).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
    }
}

/// Whether the kernel has links for programs at network devices (tcx, of Linux 6.6).
fn supports_tcx() -> bool {
    KernelVersion::current().is_ok_and(|version| version >= KernelVersion::new(6, 6, 0))
}

/// Removes the filter of this daemon from a link, if it has one.
fn remove_filter(link: &str) {
    drop(SchedClassifierLink::attached(link, TcAttachType::Ingress, FILTER.0, FILTER.1, None));
}

/// Removes all programs: the kernel detaches each when its pin is removed.
pub(super) fn remove() -> Result<(), IngressError> {
    if !supports_tcx() {
        for link in if_nameindex().iter().flatten() {
            remove_filter(&link.name().to_string_lossy());
        }
    }
    let path = Path::new(BPF_FS).join(PIN_DIR);
    match fs::remove_dir_all(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(IngressError::Pins { path, error })
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

fn pin_name(attach_point: &AttachPoint) -> String {
    format!("{}-{}", attach_point.role.program(), attach_point.index)
}

fn get_program<'a, T>(
    loaded: &'a mut Ebpf,
    program: &'static str,
) -> Result<&'a mut T, IngressError>
where
    &'a mut T: TryFrom<&'a mut Program, Error = ProgramError>,
{
    let loaded_program = loaded.program_mut(program).ok_or_else(|| IngressError::Attach {
        program,
        attach_point: "this build".to_owned(),
        error: "the program is missing".to_owned(),
    })?;
    loaded_program.try_into().map_err(|error| IngressError::Program { program, error })
}
