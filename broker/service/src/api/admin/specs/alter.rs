//! Converts the parts that a broker group is to store into its command.

use proto::admin::{AlterSpecRequest, AlterSpecResponse, SpecParts};
use proto::lite::AllGroupAttributes;
use proto::lite::TopicAttributes;

use crate::api::admin::{groups, local::deadline, queues, topics::spec_of};
use crate::machine::{PutGroupSpec, PutTopicSpec, Retention, Versioned};
use crate::operations::Broker;
use crate::operations::catalog::PutSpec;
use crate::replica::{Error, LiteError};

pub(in crate::api::admin) async fn alter(
    broker: &Broker,
    request: AlterSpecRequest,
) -> Result<AlterSpecResponse, Error> {
    let parts = request.parts.ok_or(Error::BadSetting { field: "parts", why: "are missing" })?;
    let mut put = command(broker, parts)?;
    match &mut put {
        PutSpec::Topic(put) => put.create_only = request.create_only,
        PutSpec::Group { put, .. } => broker.catalog.check_lanes(put)?,
    }
    if request.dry_run {
        broker.replica.catch_up(deadline()).await?;
        broker.catalog.check_spec(put)?;
    } else {
        broker.catalog.put_spec(put, deadline()).await?;
    }
    Ok(AlterSpecResponse::default())
}

pub fn command(broker: &Broker, parts: SpecParts) -> Result<PutSpec, Error> {
    if parts.group.is_empty() {
        topic_command(broker, parts).map(PutSpec::Topic)
    } else {
        group_command(broker, parts)
    }
}

fn topic_command(broker: &Broker, parts: SpecParts) -> Result<PutTopicSpec, Error> {
    let mut put = PutTopicSpec {
        topic: parts.topic.parse()?,
        create_only: false,
        is_copy: parts.is_copy,
        route: None,
        retention: parts.retention.map(|wire| Versioned {
            version: wire.version,
            value: Retention { ms: wire.ms, bytes: wire.bytes },
        }),
        attributes: None,
    };
    if let Some(update) = parts.route {
        let counts = queues::counts(&update)?;
        let spec = spec_of(update.route.unwrap_or_default())?;
        let options = update.options.unwrap_or_default();
        let other_hosts = parts.other_hosts.as_ref();
        let keys = parts.keys.as_ref();
        put.route = Some(broker.catalog.route_part(&spec, counts, options, other_hosts, keys)?);
    }
    if let Some(wire) = parts.attributes {
        let value = TopicAttributes::parse(&wire.values).map_err(LiteError::from)?;
        put.attributes = Some(Versioned { version: wire.version, value });
    }
    Ok(put)
}

fn group_command(broker: &Broker, parts: SpecParts) -> Result<PutSpec, Error> {
    let mut put = PutGroupSpec {
        group: parts.group.parse()?,
        is_copy: parts.is_copy,
        config: None,
        enabled: parts
            .switch
            .map(|switch| Versioned { version: switch.version, value: switch.enabled }),
        options: None,
        attributes: None,
    };
    if let Some(wire) = parts.config {
        let spec = groups::spec_of(wire)?;
        put.config = Some(Versioned { version: spec.version, value: spec.config()? });
    }
    if let Some(mut wire) = parts.options {
        wire.group = parts.group;
        wire.deleted = false;
        let value = broker.catalog.encode_group_options(&wire)?;
        put.options = Some(Versioned { version: wire.version, value });
    }
    let mut wildcard = None;
    if let Some(wire) = parts.attributes {
        let all = AllGroupAttributes::parse(&wire.values).map_err(LiteError::from)?;
        put.attributes = Some(Versioned { version: wire.version, value: all.base });
        wildcard = all.wildcard;
    }
    Ok(PutSpec::Group { put, wildcard })
}
