//! Resolves which quota applies to a client and which clients share it (Kafka's `DefaultQuotaCallback`). The
//! table is cheap to copy, so a change replaces it with an updated copy.

use ottla_metadata::Image;
use ottla_metadata::image::{QuotaEntity, SharedMap};

/// The type of a client quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum QuotaType {
    Produce,
    Fetch,
    Request,
    ControllerMutation,
}

impl QuotaType {
    pub(crate) const ALL: [QuotaType; 4] =
        [QuotaType::Produce, QuotaType::Fetch, QuotaType::Request, QuotaType::ControllerMutation];

    /// Returns the quota's config key.
    fn key(self) -> &'static str {
        match self {
            QuotaType::Produce => "producer_byte_rate",
            QuotaType::Fetch => "consumer_byte_rate",
            QuotaType::Request => "request_percentage",
            QuotaType::ControllerMutation => "controller_mutation_rate",
        }
    }
}

/// The set of connections that share a quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum SharedBy {
    /// Connections of one user with one client id.
    UserAndClient,
    /// All connections of one user.
    User,
    /// All connections with one client id, regardless of the user.
    Client,
    /// All connections of the broker.
    Broker,
}

/// The quotas of one user, or of the default user.
#[derive(Debug, Default, Clone, PartialEq)]
struct OfUser {
    own: Option<f64>,
    clients: SharedMap<String, f64>,
    default_client: Option<f64>,
}

impl OfUser {
    fn set(&mut self, client: Option<&Option<String>>, limit: Option<f64>) {
        match (client, limit) {
            (Some(Some(id)), Some(limit)) => _ = self.clients.insert(id.clone(), limit),
            (Some(Some(id)), None) => _ = self.clients.remove(id),
            (Some(None), _) => self.default_client = limit,
            (None, _) => self.own = limit,
        }
    }

    fn find(&self, client: &str) -> Option<(f64, SharedBy)> {
        let pair = self.clients.get(client).copied().or(self.default_client);
        pair.map(|limit| (limit, SharedBy::UserAndClient))
            .or_else(|| self.own.map(|limit| (limit, SharedBy::User)))
    }
}

/// The quotas of one type.
#[derive(Debug, Default, Clone, PartialEq)]
struct OfType {
    users: SharedMap<String, OfUser>,
    default_user: OfUser,
    /// Client id quotas that apply regardless of the user.
    any_user: OfUser,
}

/// All configured client quotas.
#[derive(Debug, Default, Clone, PartialEq)]
pub(crate) struct ClientLimits {
    of: [OfType; QuotaType::ALL.len()],
}

impl ClientLimits {
    /// Takes an entity's quotas from a metadata image.
    pub(crate) fn update(&mut self, image: &Image, entity: &QuotaEntity) {
        let (user, client) = (entity.0.get("user"), entity.0.get("client-id"));
        for (kind, of) in QuotaType::ALL.into_iter().zip(&mut self.of) {
            let limit = image.quotas.get(entity).and_then(|values| values.get(kind.key()).copied());
            let limit = limit.filter(|limit| *limit > 0.0);
            match user {
                Some(Some(name)) => {
                    let mut of_user = of.users.remove(name).unwrap_or_default();
                    of_user.set(client, limit);
                    if of_user != OfUser::default() {
                        of.users.insert(name.clone(), of_user);
                    }
                }
                Some(None) => of.default_user.set(client, limit),
                None if client.is_some() => of.any_user.set(client, limit),
                None => {}
            }
        }
    }

    /// Returns whether no client quota is configured.
    pub(crate) fn is_empty(&self) -> bool {
        *self == ClientLimits::default()
    }

    /// Returns the quota for this user and client id, and the connections that share it.
    pub(crate) fn find(&self, kind: QuotaType, user: &str, client: &str) -> Option<(f64, SharedBy)> {
        let of = &self.of[kind as usize];
        let by_user = of.users.get(user).and_then(|of_user| of_user.find(client));
        by_user
            .or_else(|| of.default_user.find(client))
            .or_else(|| of.any_user.find(client).map(|(limit, _)| (limit, SharedBy::Client)))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    impl ClientLimits {
        fn of(image: &Image) -> ClientLimits {
            let mut limits = ClientLimits::default();
            image.quotas.keys().for_each(|entity| limits.update(image, entity));
            limits
        }
    }

    type Entity<'a> = &'a [(&'a str, Option<&'a str>)];

    fn image(quotas: &[(Entity<'_>, &str, f64)]) -> Image {
        let mut image = Image::default();
        for (entity, key, value) in quotas {
            let entity = entity.iter().map(|(kind, name)| ((*kind).to_owned(), name.map(str::to_owned)));
            let values = [((*key).to_owned(), *value)].into();
            image.quotas.insert(QuotaEntity(entity.collect()), Arc::new(values));
        }
        image
    }

    /// Checks Kafka's precedence, from the most to the least specific quota. Each is tested together with all
    /// that follow it.
    #[test]
    fn the_first_that_is_configured_wins() {
        const ORDER: [(Entity<'_>, SharedBy); 8] = [
            (&[("user", Some("bob")), ("client-id", Some("app"))], SharedBy::UserAndClient),
            (&[("user", Some("bob")), ("client-id", None)], SharedBy::UserAndClient),
            (&[("user", Some("bob"))], SharedBy::User),
            (&[("user", None), ("client-id", Some("app"))], SharedBy::UserAndClient),
            (&[("user", None), ("client-id", None)], SharedBy::UserAndClient),
            (&[("user", None)], SharedBy::User),
            (&[("client-id", Some("app"))], SharedBy::Client),
            (&[("client-id", None)], SharedBy::Client),
        ];
        let all: Vec<_> =
            (1..).zip(ORDER).map(|(n, (entity, _))| (entity, "producer_byte_rate", f64::from(n))).collect();
        for (at, (_, shared)) in ORDER.iter().enumerate() {
            let limits = ClientLimits::of(&image(&all[at..]));
            let found = limits.find(QuotaType::Produce, "bob", "app");
            assert_eq!(found, Some(((at + 1) as f64, *shared)));
            assert_eq!(limits.find(QuotaType::Fetch, "bob", "app"), None, "types do not hide one another");
            let (mut reduced, whole) = (ClientLimits::of(&image(&all)), image(&all));
            whole.quotas.keys().for_each(|entity| reduced.update(&image(&all[at..]), entity));
            assert_eq!(reduced, limits, "a removed quota leaves nothing behind");
        }
        let limits = ClientLimits::of(&image(&all));
        assert_eq!(limits.find(QuotaType::Produce, "eve", "other"), Some((5.0, SharedBy::UserAndClient)));
    }

    #[test]
    fn ip_quotas_are_not_client_quotas() {
        assert!(ClientLimits::of(&Image::default()).is_empty());
        let of_address = image(&[(&[("ip", None)], "connection_creation_rate", 5.0)]);
        assert!(ClientLimits::of(&of_address).is_empty());
        assert!(!ClientLimits::of(&image(&[(&[("user", None)], "request_percentage", 0.5)])).is_empty());
    }
}
