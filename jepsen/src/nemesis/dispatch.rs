//! Installs and heals each class of fault.

use std::sync::Arc;

use anyhow::Result;
use rand::rngs::StdRng;

use super::{
    Class, Effect, Step, Tools, Victims, backup, clock, damage, disk, errors, links, membership,
};
use super::{duplication, moments, packets, pressure, processes, shaping, transfer};

pub(super) async fn install(
    tools: &Arc<Tools>,
    (fault, step): (u64, &Step),
    victims: &Victims,
    random: &mut StdRng,
) -> Result<Effect> {
    let indices = &victims.indices;
    match step.class {
        Class::Kill | Class::KillAll | Class::KillMost => processes::kill(tools, indices).await?,
        Class::Moment => return moments::kill(tools, indices, random).await,
        Class::Pause | Class::PauseMost => processes::pause(tools, indices)?,
        Class::Restart => processes::stop(tools, indices).await?,
        Class::Rolling => processes::roll(tools, None).await?,
        Class::Upgrade => return processes::upgrade(tools).await,
        Class::NsKill | Class::NsKillAll => {
            processes::kill_nameservers(tools, &victims.nameservers).await?;
        }
        Class::NsPause => processes::pause_nameservers(tools, &victims.nameservers)?,
        Class::NsPart => links::isolate_nameservers(tools, fault, &victims.nameservers).await?,
        Class::PartLeader
        | Class::PartOne
        | Class::PartHalves
        | Class::PartOneWay
        | Class::PartRing
        | Class::PartBridge
        | Class::PartClients
        | Class::Loss => links::cut(tools, fault, step.class, indices, random).await?,
        Class::Delay | Class::Reorder => {
            return packets::hold(tools, fault, step.class, indices, random).await;
        }
        Class::Duplicate => duplication::begin(tools, indices).await?,
        Class::Reset => links::reset(tools, indices, step.lasts_ms).await?,
        Class::Bandwidth => shaping::limit(tools, indices, random).await?,
        Class::Transfer => transfer::storm(tools, step.lasts_ms, random).await?,
        Class::Backup => {
            let skipped = backup::request_from_all(tools).await == 0;
            return Ok(Effect { skipped, ..Effect::default() });
        }
        Class::Demote | Class::Remove | Class::Replace => {
            membership::install(tools, step.class, indices).await?;
        }
        Class::Power | Class::PowerAll | Class::PowerMost => {
            return disk::cut_power(tools, indices).await;
        }
        Class::Torn | Class::TornAll | Class::TornMost => {
            return disk::tear(tools, indices, random).await;
        }
        Class::Full => disk::fill(tools, indices).await?,
        Class::Freeze => disk::freeze(tools, indices).await?,
        Class::SlowDisk => disk::slow_down(tools, indices, step.lasts_ms, random).await?,
        Class::ErrorSync | Class::ErrorWrite | Class::ErrorRead => {
            return errors::arm(tools, step.class, victims, random).await;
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
            return damage::corrupt(tools, step.class, indices, random).await;
        }
        Class::ClockBump | Class::ClockLeap | Class::ClockStrobe | Class::ClockDrift => {
            return clock::skew(tools, step, indices, random).await;
        }
        Class::Cpu => pressure::contend_for_cpus(tools, step.lasts_ms)?,
        Class::Memory => pressure::squeeze(tools, indices).await?,
    }
    Ok(Effect::default())
}

pub(super) async fn heal(
    tools: &Arc<Tools>,
    (fault, step): (u64, &Step),
    victims: &Victims,
) -> Result<()> {
    let indices = &victims.indices;
    match step.class {
        Class::Kill
        | Class::KillAll
        | Class::KillMost
        | Class::Moment
        | Class::Restart
        | Class::Power
        | Class::PowerAll
        | Class::PowerMost
        | Class::Torn
        | Class::TornAll
        | Class::TornMost
        | Class::FlipLog
        | Class::FlipState
        | Class::FlipSnapshot
        | Class::FlipHardState
        | Class::FlipIdentity
        | Class::TruncateLog
        | Class::TruncateState
        | Class::TruncateSnapshot
        | Class::TruncateHardState
        | Class::TruncateIdentity => processes::start(tools, indices),
        Class::Pause | Class::PauseMost => processes::resume(tools, indices),
        Class::NsKill | Class::NsKillAll | Class::NsPause => {
            processes::heal_nameservers(tools, &victims.nameservers);
        }
        Class::PartLeader
        | Class::PartOne
        | Class::PartHalves
        | Class::PartOneWay
        | Class::PartRing
        | Class::PartBridge
        | Class::PartClients
        | Class::NsPart
        | Class::Loss => links::heal(tools, fault).await?,
        Class::Delay | Class::Reorder => packets::heal(tools, fault).await?,
        Class::Duplicate => duplication::end(tools, indices).await?,
        Class::Bandwidth => shaping::heal(tools, indices).await?,
        Class::Memory => pressure::relieve(tools, indices).await?,
        Class::Demote | Class::Remove | Class::Replace => {
            membership::heal(tools, step.class, indices).await?;
        }
        Class::Full => disk::empty(tools, indices).await?,
        Class::Freeze => disk::thaw(tools, step.class, indices).await?,
        Class::ErrorSync | Class::ErrorWrite | Class::ErrorRead => {
            errors::disarm(tools, indices).await?;
        }
        Class::ClockBump | Class::ClockLeap | Class::ClockStrobe | Class::ClockDrift => {
            clock::reset(tools, indices)?;
            tokio::time::sleep(clock::REPORT_DELAY).await;
        }
        // These end by themselves.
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
