//! This node's last attempts to reach the replicas at their advertised addresses.

use parking_lot::Mutex;
use proto::admin::AddressProbe;

#[derive(Debug, Default)]
pub struct AddressProbes(Mutex<Vec<AddressProbe>>);

impl AddressProbes {
    pub fn set(&self, probes: Vec<AddressProbe>) {
        *self.0.lock() = probes;
    }

    pub(crate) fn get(&self) -> Vec<AddressProbe> {
        self.0.lock().clone()
    }
}
