//! The commands of a transcript.

use std::str::FromStr;

use bytes::Bytes;
use ottla_raft::message::*;
use ottla_raft::{
    BatchMeta, Config, Control, Effect, Election, Endpoints, EpochEnd, Fault, History, HostPort, LogView,
    Node, ReadId, ReplicaKey, Request, RequestId, Response, Restored, SnapshotContent, SnapshotId,
    VersionRange, Voter, VoterSet,
};
use uuid::Uuid;

use crate::transcripts::golden::{Line, Stage};
use crate::transcripts::words;

impl Line<'_> {
    fn list(&self, key: &str) -> Vec<i32> {
        let text = self.text(key).unwrap_or_default();
        text.split(',').filter(|id| !id.is_empty()).map(|id| id.parse().expect("ids")).collect()
    }

    /// `a:b`
    fn pair<A: FromStr, B: FromStr>(&self, key: &str) -> Option<(A, B)> {
        let (a, b) = self.text(key)?.split_once(':')?;
        Some((a.parse().ok()?, b.parse().ok()?))
    }

    /// `epoch:end`
    fn snapshot(&self, key: &str) -> Option<SnapshotId> {
        self.pair(key).map(|(epoch, end_offset)| SnapshotId { epoch, end_offset })
    }
}

pub fn voter(id: i32) -> Voter {
    Voter {
        key: ReplicaKey::new(id, Uuid::from_u128(id as u128)),
        endpoints: Endpoints::single("CONTROLLER", HostPort::new(format!("n{id}"), 9000)),
        kraft_versions: VersionRange { min: 0, max: 1 },
    }
}

#[derive(Default)]
pub struct OneNode {
    node: Option<Node>,
    now: i64,
    /// Requests that await a response: (peer, correlation).
    sent: Vec<(i32, u64)>,
    requests: u64,
    tokens: Vec<u64>,
    /// Whether the script responds to the first comparison with each leader. Otherwise that passes, and is not shown.
    compares: bool,
}

impl Stage for OneNode {
    fn act(&mut self, line: &Line, out: &mut Vec<String>) {
        self.now = line.or("at", self.now);
        if line.verb == "wait" {
            self.now += line.or("ms", 0);
        }
        let now = self.now;
        match line.verb {
            "new" => self.create(line),
            "wait" => self.node().handle_timeout(now),
            "flushed" => {
                let token = self.tokens.pop().expect("a pending flush");
                self.node().handle_flushed(now, token);
            }
            "propose" => {
                let result = self.node().propose(now, vec![Bytes::from_static(b"v"); line.or("n", 1)]);
                out.push(match result {
                    Ok(at) => format!("proposed {}..={} epoch {}", at.base_offset, at.last_offset, at.epoch),
                    Err(error) => format!("refused: {error}"),
                });
            }
            "resign" => {
                let epoch = line.or("epoch", self.node().epoch());
                self.node().resign(now, epoch);
            }
            "read" => self.node().read_index(now, ReadId(line.or("id", 1))),
            "refused" => self.node().handle_peer_refused(now, line.or("peer", 2)),
            "shutdown" => self.node().shutdown(now, line.or("ms", 1000)),
            "upgrade" => {
                let epoch = self.node().epoch();
                let result =
                    self.node().upgrade_kraft_version(now, epoch, line.or("to", 1), line.has("check"));
                out.push(match result {
                    Ok(written) => format!("upgrade: {written}"),
                    Err(error) => format!("upgrade refused: {error}"),
                });
            }
            "installed" => {
                let (id, size) = (line.snapshot("id").expect("id=epoch:end"), line.or("size", 0));
                self.node().handle_snapshot_installed(now, id, size, SnapshotContent::default());
            }
            "snapshot" => {
                let id = line.snapshot("id").expect("id=epoch:end");
                out.push(format!("allowed: {}", self.node().may_snapshot(id)));
                if self.node().may_snapshot(id) {
                    self.node().snapshot_created(id, line.or("size", 100));
                    self.node().log_start_raised(id.end_offset);
                }
            }
            "answer" | "fail" => self.respond(line),
            _ => {
                let request = self.request(line);
                self.requests += 1;
                let id = RequestId(self.requests);
                self.node().handle_request(now, id, "CONTROLLER", request);
            }
        }
        self.drain(out);
    }

    fn summary(&mut self) -> String {
        let now = self.now;
        let node = self.node();
        let wake = match node.next_timeout() {
            i64::MAX => "never".to_owned(),
            at => format!("in {} ms", at - now),
        };
        let hw = node.high_watermark().map_or("-".to_owned(), |hw| hw.to_string());
        format!(
            "= {} epoch {} leader {} log {}..{} hw {hw} wake {wake}",
            node.role().name(),
            node.epoch(),
            node.leader().map_or("-".to_owned(), |id| id.to_string()),
            node.log().start(),
            node.log().end(),
        )
    }
}

impl OneNode {
    fn node(&mut self) -> &mut Node {
        self.node.as_mut().expect("`new` comes first")
    }

    fn create(&mut self, line: &Line) {
        let id = line.or("id", 1);
        let own = voter(id);
        let mut config = Config::new("c", id, own.key.directory.expect("voters have one"));
        config.endpoints = own.endpoints;
        config.can_become_voter = !line.has("broker");
        config.auto_join = line.has("join");
        config.early_election = !line.has("patient");
        config.early_start = line.has("hasty");
        let mut voters = History::default();
        let mut kraft_versions = History::default();
        if line.has("dynamic") {
            let set = line.list("voters").into_iter().map(voter);
            voters.add(line.or("set_at", -1), VoterSet::from_voters(set));
            kraft_versions.add(line.or("set_at", -1), 1);
            config.bootstrap =
                line.list("voters").iter().map(|id| HostPort::new(format!("n{id}"), 9000)).collect();
        } else {
            let at = line.list("voters").into_iter().map(|id| (id, HostPort::new(format!("n{id}"), 9000)));
            config.static_voters = VoterSet::from_static("CONTROLLER", at);
        }
        // log=epoch:count,epoch:count
        let (mut epochs, mut end) = (Vec::new(), line.or("start", 0));
        for part in line.text("log").unwrap_or_default().split(',').filter(|part| !part.is_empty()) {
            let (epoch, count) = part.split_once(':').expect("epoch:count");
            epochs.push((epoch.parse().expect("an epoch"), end));
            end += count.parse::<i64>().expect("a count");
        }
        let snapshot = line.snapshot("snapshot").map(|id| (id, 100));
        let log = LogView::new(line.or("start", 0), end, epochs, snapshot);
        let election = line.has("epoch").then(|| Election {
            epoch: line.or("epoch", 0),
            leader: line.get("leader"),
            voted: line.get("voted").map(|id: i32| voter(id).key),
            voters: Vec::new(),
            kraft_version: 0,
        });
        let committed = line.or("committed", 0);
        let restored = Restored { election, log, voters, kraft_versions, committed, ..Restored::default() };
        self.compares = line.has("compares");
        self.sent.clear();
        self.tokens.clear();
        self.node = Some(Node::new(config, restored, self.now, line.or("seed", 1)).expect("a sound start"));
    }

    fn request(&self, line: &Line) -> Request {
        let (from, epoch) = (line.or("from", 0), line.or("epoch", 0));
        let cluster_id = line.text("cluster").map(str::to_owned);
        let key = if line.has("nodir") { ReplicaKey { id: from, directory: None } } else { voter(from).key };
        let meant = line.get("to").map(|id: i32| voter(id).key);
        let subject = voter(line.or("voter", 0));
        match line.verb {
            "vote" | "prevote" => {
                let (last_epoch, end_offset) = line.pair("last").unwrap_or((0, 0));
                let pre_vote = line.verb == "prevote";
                let candidate = key;
                Request::Vote(VoteRequest {
                    cluster_id,
                    voter: meant,
                    candidate,
                    epoch,
                    last_epoch,
                    end_offset,
                    pre_vote,
                })
            }
            "begin" => Request::BeginQuorumEpoch(BeginEpochRequest {
                cluster_id,
                voter: meant,
                leader_id: from,
                epoch,
                endpoints: voter(from).endpoints,
            }),
            "end" => Request::EndQuorumEpoch(EndEpochRequest {
                cluster_id,
                leader_id: from,
                epoch,
                successors: line.list("successors").into_iter().map(|id| voter(id).key).collect(),
                endpoints: voter(from).endpoints,
            }),
            "fetch" => Request::Fetch(FetchRequest {
                cluster_id,
                replica: key,
                epoch,
                offset: line.or("offset", 0),
                last_epoch: line.or("last", 0),
                high_watermark: line.or("hw", -1),
                max_wait_ms: line.or("wait", 500),
                max_bytes: 1 << 20,
            }),
            "fetch-snapshot" => Request::FetchSnapshot(FetchSnapshotRequest {
                cluster_id,
                replica: key,
                epoch,
                snapshot: line.snapshot("id").expect("id=epoch:end"),
                position: line.or("position", 0),
                max_bytes: 64,
            }),
            "describe" => Request::DescribeQuorum,
            "add" => Request::AddVoter(AddVoterRequest {
                cluster_id,
                timeout_ms: 1000,
                voter: subject.key,
                endpoints: subject.endpoints,
                ack_when_committed: !line.has("early"),
            }),
            "remove" => Request::RemoveVoter(RemoveVoterRequest { cluster_id, voter: subject.key }),
            "update" => Request::UpdateVoter(UpdateVoterRequest {
                cluster_id,
                epoch,
                voter: Voter {
                    endpoints: Endpoints::single("CONTROLLER", HostPort::new("moved", line.or("port", 9000))),
                    ..subject
                },
            }),
            verb => panic!("no command {verb}"),
        }
    }

    fn respond(&mut self, line: &Line) {
        // Without `from` it is the request that was sent last.
        let at = match line.get::<i32>("from") {
            Some(from) => self.sent.iter().position(|(peer, _)| *peer == from),
            None => self.sent.len().checked_sub(1),
        };
        let at = at.expect("a pending request");
        let (_, correlation) = self.sent.remove(at);
        let response = (line.verb == "answer").then(|| self.response(line));
        let now = self.now;
        self.node().handle_response(now, correlation, response);
    }

    fn response(&mut self, line: &Line) -> Response {
        let error = Fault::from_code(line.or("error", 0));
        let id: Option<i32> = line.get("leader");
        let at = id.map(|id| HostPort::new(format!("n{id}"), 9000));
        let leader = Leader { id, epoch: line.or("epoch", self.node().epoch()), at };
        let end = self.node().log().end();
        let kind =
            ["vote", "begin", "end", "fetch", "fetch-snapshot", "update", "versions", "refused", "change"]
                .into_iter()
                .find(|kind| line.has(kind))
                .expect("a known response kind");
        match kind {
            "vote" => {
                Response::Vote(VoteResponse { error, leader, granted: line.text("vote") == Some("yes") })
            }
            "begin" => Response::BeginQuorumEpoch(EpochResponse { error, leader }),
            "end" => Response::EndQuorumEpoch(EpochResponse { error, leader }),
            "update" => Response::UpdateVoter(UpdateVoterResponse { error, leader }),
            "versions" => {
                let kraft_versions = line.pair("versions").map(|(min, max)| VersionRange { min, max });
                Response::ApiVersions(ApiVersionsResponse { error, kraft_versions })
            }
            "refused" => Response::Refused(error),
            "change" => Response::AddVoter(ChangeResponse { error, message: None }),
            "fetch" => {
                let batches = batches(line.or("base", end), line);
                Response::Fetch(FetchResponse {
                    error,
                    leader,
                    high_watermark: line.or("hw", -1),
                    log_start: 0,
                    diverging: line
                        .pair("diverging")
                        .map(|(epoch, end_offset)| EpochEnd { epoch, end_offset }),
                    snapshot: line.snapshot("snapshot"),
                    records: Bytes::from(vec![0; batches.iter().map(|batch| batch.len).sum()]),
                    batches,
                })
            }
            _ => Response::FetchSnapshot(FetchSnapshotResponse {
                error,
                leader,
                snapshot: line.snapshot("id"),
                size: line.or("size", 0),
                position: line.or("position", 0),
                bytes: Bytes::from(vec![0; line.or("bytes", 0)]),
            }),
        }
    }

    fn pass_comparison(&mut self, leader: i32, correlation: u64, fetch: &FetchRequest) {
        let (base_offset, last_offset, epoch) = (fetch.offset, fetch.offset, fetch.last_epoch);
        let response = FetchResponse {
            error: Fault::None,
            leader: Leader { id: Some(leader), epoch: fetch.epoch, at: None },
            high_watermark: -1,
            log_start: 0,
            diverging: None,
            snapshot: None,
            records: Bytes::new(),
            batches: vec![BatchMeta {
                base_offset,
                last_offset,
                epoch,
                len: 0,
                control: Vec::new(),
                conflicts: false,
            }],
        };
        let now = self.now;
        self.node().handle_response(now, correlation, Some(Response::Fetch(response)));
    }

    fn drain(&mut self, out: &mut Vec<String>) {
        while let Some(effect) = self.node().poll_effect() {
            match &effect {
                Effect::Send { to, correlation, request: Request::Fetch(fetch) }
                    if fetch.replica.id < 0
                        && !self.compares
                        && self.node().leader() == Some(to.id)
                        && self.node().trusted_leader().is_none() =>
                {
                    self.pass_comparison(to.id, *correlation, fetch);
                    continue;
                }
                Effect::Send { to, correlation, .. } => {
                    self.sent.retain(|(peer, _)| *peer != to.id);
                    self.sent.push((to.id, *correlation));
                }
                Effect::Flush { token, .. } => self.tokens.push(*token),
                _ => {}
            }
            out.push(words::effect(&effect));
        }
        while let Some((ReadId(id), respond)) = self.node().poll_read() {
            out.push(match respond {
                Ok(index) => format!("read {id}: what is applied up to {index} will do"),
                Err(rejection) => format!("read {id}: {rejection}"),
            });
        }
    }
}

/// records=epoch:count,...; a batch each. `voters=1,2` puts a voter set into the last batch.
fn batches(mut base: i64, line: &Line) -> Vec<BatchMeta> {
    let mut all = Vec::new();
    for part in line.text("records").unwrap_or_default().split(',').filter(|part| !part.is_empty()) {
        let (epoch, count) = part.split_once(':').expect("epoch:count");
        let last_offset = base + count.parse::<i64>().expect("a count") - 1;
        let epoch = epoch.parse().expect("an epoch");
        all.push(BatchMeta {
            base_offset: base,
            last_offset,
            epoch,
            len: 10,
            control: Vec::new(),
            conflicts: line.has("conflicts"),
        });
        base = last_offset + 1;
    }
    if let (true, Some(last)) = (line.has("voters"), all.last_mut()) {
        let set = VoterSet::from_voters(line.list("voters").into_iter().map(voter));
        last.control.push((last.base_offset, Control::Voters(set)));
    }
    all
}
