//! Installs and heals each class of fault.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::Result;
use rand::rngs::StdRng;

use super::{
    Aim, Class, Effect, Step, Tools, backup, clock, damage, disk, errors, links, membership,
};
use super::{moments, packets, pressure, processes, shaping, transfer, twice};

/// Does what the step says to whom it was aimed at.
pub(super) async fn install(
    tools: &Arc<Tools>,
    (fault, step): (u64, &Step),
    aim: &Aim,
    random: &mut StdRng,
) -> Result<Effect> {
    let places = &aim.places;
    match step.class {
        Class::Kill | Class::KillAll | Class::KillMost => processes::kill(tools, places).await?,
        Class::Moment => return moments::kill(tools, places, random).await,
        Class::Pause | Class::PauseMost => processes::pause(tools, places)?,
        Class::Restart => processes::stop(tools, places).await?,
        Class::Rolling => processes::roll(tools, None).await?,
        Class::Upgrade => return processes::upgrade(tools).await,
        Class::NsKill | Class::NsKillAll => {
            processes::kill_nameservers(tools, &aim.nameservers).await?;
        }
        Class::NsPause => processes::pause_nameservers(tools, &aim.nameservers)?,
        Class::NsPart => links::cut_off(tools, fault, &aim.nameservers).await?,
        Class::PartLeader
        | Class::PartOne
        | Class::PartHalves
        | Class::PartOneWay
        | Class::PartRing
        | Class::PartBridge
        | Class::PartClients
        | Class::Loss => links::cut(tools, fault, step.class, places, random).await?,
        Class::Delay | Class::Reorder => {
            return packets::hold(tools, fault, step.class, places, random).await;
        }
        Class::Duplicate => twice::begin(tools, places).await?,
        Class::Reset => links::reset(tools, places, step.lasts_ms).await?,
        Class::Bandwidth => shaping::narrow(tools, places, random).await?,
        Class::Transfer => transfer::storm(tools, step.lasts_ms, random).await?,
        Class::Backup => {
            let skipped = backup::of_all(tools).await == 0;
            return Ok(Effect { skipped, ..Effect::default() });
        }
        Class::Demote | Class::Remove | Class::Replace => {
            membership::take(tools, step.class, places).await?;
        }
        Class::Power | Class::PowerAll | Class::PowerMost => {
            return disk::cut_power(tools, places).await;
        }
        Class::Torn | Class::TornAll | Class::TornMost => {
            return disk::tear(tools, places, random).await;
        }
        Class::Full => disk::fill(tools, places).await?,
        Class::Freeze => disk::freeze(tools, places).await?,
        Class::SlowDisk => disk::stutter(tools, places, step.lasts_ms, random).await?,
        Class::ErrorSync | Class::ErrorWrite | Class::ErrorRead => {
            return errors::arm(tools, step.class, aim, random).await;
        }
        Class::FlipLog
        | Class::FlipState
        | Class::FlipSnapshot
        | Class::FlipHardState
        | Class::FlipIdentity
        | Class::TruncateLog
        | Class::TruncateState
        | Class::TruncateSnapshot
        | Class::TruncateHardState
        | Class::TruncateIdentity => {
            return damage::damage(tools, step.class, places, random).await;
        }
        Class::ClockBump | Class::ClockLeap | Class::ClockStrobe | Class::ClockDrift => {
            return clock::disturb(tools, step, places, random).await;
        }
        Class::Cpu => pressure::processors(tools, step.lasts_ms)?,
        Class::Memory => pressure::squeeze(tools, places).await?,
    }
    Ok(Effect::default())
}

/// Takes it away again.
pub(super) async fn heal(tools: &Arc<Tools>, (fault, step): (u64, &Step), aim: &Aim) -> Result<()> {
    let places: &BTreeSet<usize> = &aim.places;
    match step.class {
        Class::Kill
        | Class::KillAll
        | Class::KillMost
        | Class::Moment
        | Class::Restart
        | Class::FlipLog
        | Class::FlipState
        | Class::FlipSnapshot
        | Class::FlipHardState
        | Class::FlipIdentity
        | Class::TruncateLog
        | Class::TruncateState
        | Class::TruncateSnapshot
        | Class::TruncateHardState
        | Class::TruncateIdentity => processes::start(tools, places),
        Class::Pause | Class::PauseMost => processes::resume(tools, places),
        Class::NsKill | Class::NsKillAll | Class::NsPause => {
            processes::heal_nameservers(tools, &aim.nameservers);
        }
        Class::PartLeader
        | Class::PartOne
        | Class::PartHalves
        | Class::PartOneWay
        | Class::PartRing
        | Class::PartBridge
        | Class::PartClients
        | Class::NsPart
        | Class::Loss => links::mend(tools, fault).await?,
        Class::Delay | Class::Reorder => packets::let_go(tools, fault).await?,
        Class::Duplicate => twice::end(tools, places).await?,
        Class::Bandwidth => shaping::widen(tools, places).await?,
        Class::Memory => pressure::relieve(tools, places).await?,
        Class::Demote | Class::Remove | Class::Replace => {
            membership::give_back(tools, step.class, places).await?;
        }
        Class::Power
        | Class::PowerAll
        | Class::PowerMost
        | Class::Torn
        | Class::TornAll
        | Class::TornMost => {
            disk::restore_power(tools, places).await?;
        }
        Class::Full => disk::empty(tools, places).await?,
        Class::Freeze => disk::thaw(tools, step.class, places).await?,
        Class::ErrorSync | Class::ErrorWrite | Class::ErrorRead => {
            errors::disarm(tools, places).await?;
        }
        Class::ClockBump | Class::ClockLeap | Class::ClockStrobe | Class::ClockDrift => {
            clock::set_right(tools, places)?;
            tokio::time::sleep(clock::REPORT_DELAY).await;
        }
        // Over when their time is.
        Class::Rolling
        | Class::Upgrade
        | Class::Reset
        | Class::Transfer
        | Class::Backup
        | Class::SlowDisk
        | Class::Cpu => {}
    }
    Ok(())
}
