//! Interns the ids of clients that hold deliveries.

use std::collections::HashMap;

use proto::ClientId;

/// An interned client id, valid while it is referenced. Local to this process: replicas may differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClientSlot(u32);

#[derive(Debug)]
struct Client {
    id: ClientId,
    /// The slot's reference count.
    uses: usize,
}

/// Referenced clients, by slot and by id.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    slots: Vec<Option<Client>>,
    by_id: HashMap<ClientId, ClientSlot>,
    free: Vec<ClientSlot>,
}

impl Clients {
    pub(crate) fn find(&self, id: &ClientId) -> Option<ClientSlot> {
        self.by_id.get(id).copied()
    }

    pub(crate) fn id(&self, slot: ClientSlot) -> &ClientId {
        &self.slots[slot.0 as usize].as_ref().expect("the slot is in use").id
    }

    /// Returns a client's slot, and increments its reference count.
    pub(crate) fn take(&mut self, id: &ClientId) -> ClientSlot {
        let slot = match self.find(id) {
            Some(slot) => slot,
            None => self.add(id.clone()),
        };
        self.take_again(slot);
        slot
    }

    pub(crate) fn take_again(&mut self, slot: ClientSlot) {
        self.client_mut(slot).uses += 1;
    }

    /// Decrements the reference count. At 0 the slot is freed for reuse.
    pub(crate) fn release(&mut self, slot: ClientSlot) {
        let client = self.client_mut(slot);
        client.uses -= 1;
        if client.uses == 0 {
            let gone = self.slots[slot.0 as usize].take().expect("the slot is in use");
            self.by_id.remove(&gone.id);
            self.free.push(slot);
        }
    }

    fn add(&mut self, id: ClientId) -> ClientSlot {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            ClientSlot(u32::try_from(self.slots.len() - 1).expect("deliveries are bounded"))
        });
        self.by_id.insert(id.clone(), slot);
        self.slots[slot.0 as usize] = Some(Client { id, uses: 0 });
        slot
    }

    fn client_mut(&mut self, slot: ClientSlot) -> &mut Client {
        self.slots[slot.0 as usize].as_mut().expect("the slot is in use")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_is_given_to_another_client_after_its_last_use() {
        let mut clients = Clients::default();
        let a: ClientId = "a".parse().unwrap();
        let b: ClientId = "b".parse().unwrap();
        let slot = clients.take(&a);
        assert_eq!(clients.take(&a), slot);
        clients.release(slot);
        assert_eq!(clients.find(&a), Some(slot));
        clients.release(slot);
        assert_eq!(clients.find(&a), None);
        assert_eq!(clients.take(&b), slot);
        assert_eq!(clients.id(slot), &b);
    }
}
