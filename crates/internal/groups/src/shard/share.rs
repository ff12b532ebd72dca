//! The shard's handling of share groups: heartbeats, admin requests and share coordinator results.

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::share_group_describe_response::DescribedGroup;
use ottla_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use uuid::Uuid;

use super::modern::{OpenedGroup, StoredKind};
use super::{Phase, Shard};
use crate::api::{AppendId, Client, Response, Token};
use crate::modern::RequestError;
use crate::share::{Share, ShareGroup, ShareRequest, ShareResponse, Step, check};

impl Shard {
    /// Handles a share group request, with the same contract as [`Shard::handle`].
    pub fn share_group(&mut self, now_ms: i64, client: Client<'_>, token: Token, request: ShareRequest) {
        self.context.now_ms = now_ms;
        if let Some(error) = self.inactive_error() {
            return self.context.reply(token, Response::Share(request.rejected(error)));
        }
        let (append, response) = match request {
            ShareRequest::Heartbeat(request) => match self.share_heartbeat(client, &request) {
                Ok(done) => done,
                Err(RequestError { error, message }) => {
                    let response = ShareResponse::heartbeat_error(error, Some(message));
                    return self.context.reply(token, Response::Share(response));
                }
            },
            ShareRequest::Describe(groups) => {
                let response = ShareResponse::Describe(self.describe_share_groups(groups));
                return self.context.reply(token, Response::Share(response));
            }
            ShareRequest::Known(group) => {
                let known = self.shared(&group).map(|group| group.initialized());
                return self.context.reply(token, Response::Share(ShareResponse::Known(known)));
            }
            ShareRequest::Initialized { group, known, failed } => {
                let done = self.share_step(&group, OpenedGroup::default(), |group, _| {
                    (group.initialized_by(&known, &failed), ())
                });
                let (append, outcome) = parted(done);
                (append, ShareResponse::Done(outcome))
            }
            ShareRequest::BeginAt { group, offsets } => {
                let id = self.key_of(&group);
                let opened = self.open::<Share>(&id, 0).map_err(|rejected| rejected.error);
                let done = opened.and_then(|opened| {
                    self.empty_share_group(&group)?;
                    self.share_step(&group, opened, |group, wall_ms| {
                        let step = group.begin_at(wall_ms, &offsets);
                        let begin = step.task.clone();
                        (step, begin)
                    })
                });
                let (append, outcome) = parted(done);
                (append, ShareResponse::Begin(outcome))
            }
            ShareRequest::BeginDelete { group, topics } => {
                let done = self.empty_share_group(&group).and_then(|()| {
                    self.share_step(&group, OpenedGroup::default(), |group, _| {
                        group.begin_delete(topics.as_ref())
                    })
                });
                let (append, outcome) = parted(done);
                (append, ShareResponse::Gone(outcome))
            }
            ShareRequest::Deleted { group, topics } => {
                let done =
                    self.share_step(&group, OpenedGroup::default(), |group, _| (group.deleted(&topics), ()));
                let (append, outcome) = parted(done);
                (append, ShareResponse::Done(outcome))
            }
        };
        self.context.reply_in_order(append, token, Response::Share(response));
    }

    fn shared(&mut self, id: &str) -> Result<&mut ShareGroup, ErrorCode> {
        self.groups.get_mut(id).and_then(Share::of_mut).ok_or(ErrorCode::GroupIdNotFound)
    }

    fn empty_share_group(&mut self, id: &str) -> Result<(), ErrorCode> {
        if self.shared(id)?.is_empty() { Ok(()) } else { Err(ErrorCode::NonEmptyGroup) }
    }

    /// Runs a step on a share group and writes its records.
    fn share_step<R>(
        &mut self,
        id: &str,
        opened: OpenedGroup,
        step: impl FnOnce(&mut ShareGroup, i64) -> (Step, R),
    ) -> Result<(Option<AppendId>, R), ErrorCode> {
        let wall_ms = self.context.wall_ms();
        let (step, done) = step(self.shared(id)?, wall_ms);
        let id = self.key_of(id);
        Ok((self.write_step(&id, opened, step, Vec::new()), done))
    }

    fn share_heartbeat(
        &mut self,
        client: Client<'_>,
        request: &ShareGroupHeartbeatRequest,
    ) -> Result<(Option<AppendId>, ShareResponse), RequestError> {
        check(request)?;
        let id = self.key_of(&request.group_id);
        let config = self.context.settings.of_share_group(&id);
        let (member, epoch) = (&*request.member_id, request.member_epoch);
        let opened = self.open::<Share>(&id, epoch)?;
        let (append, response, begin) =
            self.run_heartbeat::<Share>(&id, (member, epoch), client, opened, |group, sender, settings| {
                group.heartbeat(sender, request, &*settings.image, &config)
            })?;
        Ok((append, ShareResponse::Heartbeat(response, begin)))
    }

    /// Removes deleted topics from the state partition metadata of all share groups.
    pub(super) fn forget_shared_topics(&mut self, topics: &[Uuid]) {
        if self.phase != Phase::Active {
            return;
        }
        let shares = self.groups.iter_mut();
        let steps =
            shares.filter_map(|(id, group)| Some((id.clone(), Share::of_mut(group)?.topics_deleted(topics))));
        for (id, step) in steps.collect::<Vec<_>>() {
            self.write_step(&id, OpenedGroup::default(), step, Vec::new());
        }
    }

    fn describe_share_groups(&self, groups: Vec<String>) -> Vec<DescribedGroup> {
        let image = &self.context.settings.image;
        let described = groups.into_iter().map(|id| match self.described::<Share>(&id) {
            Ok(group) => group.describe(|topic| image.topic_name(topic)),
            Err((error, error_message)) => {
                DescribedGroup { group_id: id, error_code: error.code(), error_message, ..Default::default() }
            }
        });
        described.collect()
    }
}

/// Splits a result into the append to wait for and the response.
fn parted<R>(done: Result<(Option<AppendId>, R), ErrorCode>) -> (Option<AppendId>, Result<R, ErrorCode>) {
    match done {
        Ok((append, done)) => (append, Ok(done)),
        Err(error) => (None, Err(error)),
    }
}
