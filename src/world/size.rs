//! Resources as the simulated scheduler counts them: CPU, memory, Pods and devices, as whole numbers.

use std::{
    collections::BTreeMap,
    ops::{Add, AddAssign, Sub, SubAssign},
};

use noderotation_core::{
    api::{
        karpenter::{NodePool, RawResources},
        pod::Pod,
        quantity::{Quantity, Resources},
    },
    pods::requests::effective_requests,
};
use serde_json::Value;

/// Devices that pods request and NodePools limit, as Karpenter knows them.
pub const DEVICES: [&str; 5] = ["nvidia.com/gpu", "amd.com/gpu", "aws.amazon.com/neuron", "aws.amazon.com/neuroncore", "habana.ai/gaudi"];

/// An amount of resources: a Pod's requests, a node's capacity, or a sum of those.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Size {
    /// Millicores.
    pub cpu: i64,
    /// MiB.
    pub memory: i64,
    pub pods: i64,
    /// A number for each of [`DEVICES`].
    pub devices: [i64; DEVICES.len()],
}

impl Size {
    /// Returns the size of one Pod that requests `cpu` millicores and `memory` MiB.
    pub fn pod(cpu: i64, memory: i64) -> Self {
        Self { cpu, memory, pods: 1, ..Self::default() }
    }

    /// Returns the capacity of an instance with `cpus` CPUs, `gib` GiB of memory, and room for 110 Pods.
    pub fn instance(cpus: i64, gib: i64) -> Self {
        Self { cpu: cpus * 1000, memory: gib * 1024, pods: 110, ..Self::default() }
    }

    /// Returns the part of this capacity that Pods may use. The system reserves a fifteenth of the memory and 80
    /// millicores.
    pub fn allocatable(self) -> Self {
        Self { cpu: self.cpu - 80, memory: self.memory - self.memory / 15, ..self }
    }

    /// Returns the capacity of an instance whose allocatable resources are `usable`.
    pub fn with_allocatable(usable: Self) -> Self {
        Self { cpu: usable.cpu + 80, memory: usable.memory + usable.memory / 14 + 1, ..usable }
    }

    /// Returns a generated instance type name for this capacity, such as `8000m-32768mi`.
    pub fn type_name(self) -> String {
        format!("{}m-{}mi", self.cpu, self.memory)
    }

    /// Whether these requests fit into the free resources `room`.
    pub fn fits(self, room: Self) -> bool {
        let has_devices = || self.devices.iter().zip(room.devices).all(|(wanted, left)| *wanted <= left.max(0));
        self.cpu <= room.cpu && self.memory <= room.memory && self.pods <= room.pods && has_devices()
    }

    /// Whether the NodePool's `spec.limits` allow this total capacity and this number of nodes. A malformed limit is ignored.
    pub fn is_within_limits(self, nodes: usize, pool: &NodePool) -> bool {
        let mut limits = pool.spec.limits.iter().flatten().filter_map(|(resource, limit)| Some((resource, Quantity::parse_value(limit)?)));
        limits.all(|(resource, limit)| match resource.as_str() {
            "cpu" => self.cpu <= millicores(limit),
            "memory" => self.memory <= mebibytes(limit),
            "nodes" => i64::try_from(nodes).is_ok_and(|nodes| nodes <= limit.value()),
            device => DEVICES.iter().position(|known| *known == device).is_none_or(|index| self.devices[index] <= limit.value()),
        })
    }

    /// Converts the size to a Kubernetes resource list, as in a Node's `status.capacity`.
    pub fn raw(self) -> RawResources {
        let mut raw = self.requests(Value::String);
        raw.insert("pods".into(), Value::String(self.pods.to_string()));
        raw
    }

    /// Converts the size to a container's resource requests. `quantity` wraps each formatted amount.
    pub fn requests<T>(self, quantity: fn(String) -> T) -> BTreeMap<String, T> {
        let amounts = [("cpu", format!("{}m", self.cpu)), ("memory", format!("{}Mi", self.memory))];
        let devices =
            DEVICES.into_iter().zip(self.devices).filter(|(_, count)| *count > 0).map(|(device, count)| (device, count.to_string()));
        amounts.into_iter().chain(devices).map(|(resource, amount)| (resource.to_owned(), quantity(amount))).collect()
    }

    /// Returns the larger amount of each resource.
    pub fn max(self, other: Self) -> Self {
        self.combine(other, i64::max)
    }

    /// Combines two sizes by applying `amount` to each pair of resources.
    fn combine(self, other: Self, amount: impl Fn(i64, i64) -> i64) -> Self {
        Self {
            cpu: amount(self.cpu, other.cpu),
            memory: amount(self.memory, other.memory),
            pods: amount(self.pods, other.pods),
            devices: std::array::from_fn(|device| amount(self.devices[device], other.devices[device])),
        }
    }

    /// Parses a Kubernetes resource list. A missing or malformed quantity is 0.
    pub fn of_raw(raw: &RawResources) -> Self {
        Self::of(&Resources(raw.iter().filter_map(|(resource, value)| Some((resource.clone(), Quantity::parse_value(value)?))).collect()))
    }

    /// Converts parsed resource quantities to a size, ignoring resources that the simulation does not count.
    pub fn of(resources: &Resources) -> Self {
        let of = |resource: &str| resources.get(resource);
        Self {
            cpu: millicores(of("cpu")),
            memory: mebibytes(of("memory")),
            pods: of("pods").value(),
            devices: DEVICES.map(|device| of(device).value()),
        }
    }

    /// Returns the effective requests of a Pod, including its one Pod slot.
    pub fn requested_by(pod: &Pod) -> Self {
        Self { pods: 1, ..effective_requests(pod).map(|resources| Self::of(&resources)).unwrap_or_default() }
    }
}

fn millicores(cpu: Quantity) -> i64 {
    Quantity(cpu.0.saturating_mul(1000)).value()
}

fn mebibytes(memory: Quantity) -> i64 {
    memory.value() >> 20
}

impl Add for Size {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.combine(other, i64::add)
    }
}

impl AddAssign for Size {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl Sub for Size {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        self.combine(other, i64::sub)
    }
}

impl SubAssign for Size {
    fn sub_assign(&mut self, other: Self) {
        *self = *self - other;
    }
}
