//! Turns the result of an admin operation into its response.

/// Puts an error into the `error` field of the response.
macro_rules! respond {
    ($response:ident, $result:expr) => {{
        let mut response = $response::default();
        match $result {
            Ok(found) => response = found,
            Err(error) => response.error = Some(to_wire_error(&error)?),
        }
        Ok(Response::new(response))
    }};
}
pub(super) use respond;
