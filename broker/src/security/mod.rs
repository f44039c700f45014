pub(crate) mod peers;
