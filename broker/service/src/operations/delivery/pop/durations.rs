//! The invisible duration and the polling time of a receive call, within their limits.

use std::time::Duration;

use proto::limits;

use crate::replica::{CLIENT_RESERVE, Error, RESPONSE_RESERVE};

/// The invisible duration of a call's deliveries: the server's own with auto-renewal, otherwise the
/// requested one.
pub fn invisible_duration(
    auto_renew: bool,
    asked: Option<Duration>,
    min: Duration,
) -> Result<Duration, Error> {
    if auto_renew {
        return Ok(limits::AUTO_RENEW_INVISIBLE);
    }
    let asked = asked.unwrap_or(Duration::ZERO);
    if asked < min {
        return Err(Error::InvisibleTooSmall { asked, min });
    }
    if asked > limits::INVISIBLE_MAX {
        return Err(Error::InvisibleTooLarge { asked, max: limits::INVISIBLE_MAX });
    }
    Ok(asked)
}

/// The polling time of a receive call: the requested one, or else the time to the deadline less the
/// client's reserve; clamped to the limits and never beyond the deadline. A client configured not
/// to wait leaves only its request timeout, which is below the minimum polling time but not an
/// error.
pub(crate) fn polling_time(asked: Option<Duration>, left: Duration) -> Result<Duration, Error> {
    let beside = left.saturating_sub(CLIENT_RESERVE);
    let wanted = asked.unwrap_or(beside).clamp(limits::LONG_POLL_MIN, limits::LONG_POLL_MAX);
    if wanted + RESPONSE_RESERVE <= left {
        return Ok(wanted);
    }
    if left + limits::LONG_POLL_SLACK >= limits::LONG_POLL_MIN {
        return Ok(left - RESPONSE_RESERVE);
    }
    if asked.is_none_or(|asked| asked <= beside) {
        return Ok(beside);
    }
    Err(Error::NoTimeToPoll { left, min: limits::LONG_POLL_MIN })
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: fn(u64) -> Duration = Duration::from_secs;

    #[test]
    fn a_poll_waits_within_its_limits_and_its_deadline() {
        assert_eq!(polling_time(Some(S(10)), S(13)), Ok(S(10)));
        assert_eq!(polling_time(Some(S(0)), S(13)), Ok(S(5)), "no wait is legal, and clamped");
        assert_eq!(polling_time(Some(S(60)), S(90)), Ok(S(20)));
        assert_eq!(polling_time(None, S(13)), Ok(Duration::from_millis(11_500)));
        assert_eq!(polling_time(Some(S(20)), S(20)), Ok(S(20) - RESPONSE_RESERVE));
        assert!(matches!(polling_time(Some(S(20)), S(3)), Err(Error::NoTimeToPoll { .. })));
        let beside = Duration::from_millis(1_500);
        assert_eq!(polling_time(Some(S(0)), S(3)), Ok(beside), "told not to wait");
        assert_eq!(polling_time(None, S(3)), Ok(beside), "told so by the deadline alone");
        assert_eq!(polling_time(None, S(1)), Ok(S(0)));
        let heard_late = S(5) - Duration::from_millis(40);
        assert_eq!(polling_time(Some(S(5)), heard_late), Ok(heard_late - RESPONSE_RESERVE));
    }

    #[test]
    fn an_invisible_duration_has_limits_unless_the_server_renews() {
        let invisible = |renewed, asked| invisible_duration(renewed, asked, S(10));
        assert_eq!(invisible(true, None), Ok(S(60)));
        assert_eq!(invisible(true, Some(S(1))), Ok(S(60)));
        assert_eq!(invisible(false, Some(S(10))), Ok(S(10)));
        assert!(matches!(invisible(false, Some(S(9))), Err(Error::InvisibleTooSmall { .. })));
        assert!(matches!(invisible(false, None), Err(Error::InvisibleTooSmall { .. })));
        assert_eq!(invisible_duration(false, Some(S(1)), S(1)), Ok(S(1)));
        let long = S(12 * 3600 + 1);
        assert!(matches!(invisible(false, Some(long)), Err(Error::InvisibleTooLarge { .. })));
    }
}
