//! Follows the NodeClaims in the record of a pool: notes Karpenter's progress, takes marks back, and counts outcomes.
//!
//! A name stays for one pass after its mark is taken back, because Karpenter may have begun in the same moment.

use chrono::{SubsecRound, TimeDelta};

use crate::{
    api::{
        events::Reason,
        karpenter::{DRIFTED, Node, NodeClaim},
        keys,
        marks::{self, Mark, Marks},
        state::{Due, State, retry_count},
        time::{Time, format_duration, later, to_annotation},
    },
    candidates::soonest,
    effect::{ClaimWrite, Effect, Ended, PoolWrite, Record},
    policy::Way,
    rotation::{
        drain,
        held::{self, By},
        karpenter::{outcome, room, taints},
        notice::Notice,
        scene::Scene,
        startup,
        step::{Assessment, Drain, Gate, GateCode, InFlight, Move, Planned, Say},
        turns,
    },
    view::{BLOCKED, Missing},
};

/// Karpenter answers a mark within a second, and looks for drifted nodes every ten.
const SILENCE: TimeDelta = TimeDelta::minutes(2);

#[derive(Default)]
pub struct Followed {
    /// The record after the writes.
    pub marks: Marks,
    /// Each of its writes stands alone.
    pub beside: Move,
    pub outcomes: Vec<(Ended, Mark)>,
    /// Told when the record is written.
    news: Vec<Notice>,
}

/// Adds the NodeClaims in flight to `seen`, and the pause if an attempt has failed.
pub fn follow(scene: &Scene<'_>, seen: &mut Assessment) -> Result<Followed, Missing> {
    let ignored_at = scene.marks.ignored_at.filter(|_| scene.settings().by == Way::Karpenter);
    let mut followed = Followed { marks: Marks { ignored_at, tainted: scene.marks.tainted, ..Marks::default() }, ..Followed::default() };
    let known = scene.marks.claims.iter().map(|(name, mark)| (name, mark.clone()));
    Missing::all(known.chain(drifted(scene)).map(|(name, mark)| followed.observe(scene, name, mark)))?;
    let is_aborted = scene.marks.claims.keys().any(|name| scene.is_aborted(name));
    if is_aborted || followed.outcomes.iter().any(|(ended, _)| *ended == Ended::Failure) {
        let until = Some(later(scene.now, scene.settings().failure_pause));
        let detail = if is_aborted { "an operator aborted the rotation" } else { "an attempt has just failed" };
        seen.gates.push(Gate { code: GateCode::FailurePause, detail: detail.into(), until });
    }
    let mut marks = std::mem::take(&mut followed.marks);
    room::order(scene, seen, &mut marks);
    let flights = followed.steer(scene, seen, &marks);
    let (flights, taints) = Missing::both(flights, taints::writes(scene, seen, &mut marks))?;
    (seen.marked, seen.is_mark_ignored) = (flights, marks.ignored_at.is_some());
    followed.beside.conditions.extend(marks.ignored_at.map(|at| ignored(scene, at)));
    if marks != Marks::default() {
        let again = marks.ignored_at.map(|at| later(at, room::BY_PLACEHOLDER)).filter(|again| scene.now <= *again);
        followed.beside.wake_at = [followed.beside.wake_at, turns::wake(seen), room::until(scene, seen), again].into_iter().flatten().min();
    }
    let from = scene.pool.metadata.annotation(keys::MARKS);
    if marks != scene.marks || (from.is_some() && marks == Marks::default()) {
        let record = Record { from: scene.marks.clone(), to: marks.clone(), outcomes: followed.outcomes.clone(), at: scene.now };
        let news = Say::Notices(std::mem::take(&mut followed.news));
        followed.beside.effects.push(Planned::on_pool(scene.pool, PoolWrite::Record(record.into())).say(news));
    }
    followed.beside.effects.extend(taints);
    Ok(Followed { marks, ..followed })
}

pub fn entry(scene: &Scene<'_>, claim: &NodeClaim, due: Due) -> Mark {
    let (uid, at) = (claim.metadata.uid.clone(), scene.now.trunc_subsecs(0));
    Mark { uid, due, at, deadline: claim.deadline(), ordered: false, begun: None, deleted: None, reason: None }
}

/// Drifted NodeClaims that the record lacks, in Karpenter's order. Those that wait fill half of it at most.
fn drifted<'a>(scene: &Scene<'a>) -> Vec<(&'a String, Mark)> {
    let claims = if scene.settings().drift_in_windows { scene.claims } else { &[] };
    let mut new: Vec<_> =
        claims.iter().filter(|claim| claim.drifted_at().is_some() && !scene.marks.claims.contains_key(&claim.metadata.name)).collect();
    let waits = |claim: &NodeClaim| !claim.metadata.is_deleting() && !claim.is("DisruptionReason");
    new.sort_by_key(|claim| (waits(claim), claim.drifted_at()));
    let places = (scene.marks.claims.len()..marks::MOST).zip(new).filter(|(place, claim)| *place < marks::MOST / 2 || !waits(claim));
    places.map(|(_, claim)| (&claim.metadata.name, entry(scene, claim, Due::Drift))).collect()
}

/// Looks at the newest node that came for a mark. Karpenter drains while an unlisted taint keeps the Pods out.
fn unlisted_taint(scene: &Scene<'_>) -> Result<Option<Notice>, Missing> {
    let Some(since) = scene.marks.claims.values().filter(|mark| mark.is_in_flight()).map(|mark| mark.at).min() else { return Ok(None) };
    let nodes = scene
        .claims
        .iter()
        .filter_map(|claim| Some((claim.metadata.creation_timestamp.filter(|created| *created >= since)?, claim.node()?)));
    startup::unlisted_taint(scene, nodes.max().map(|(_, node)| node))
}

fn ignored(scene: &Scene<'_>, at: Time) -> Notice {
    let message = format!(
        "A marked NodeClaim did not become Drifted at {}, so the pool goes on by placeholder, one node at a time. A mark is tried again \
         after {}. Is Karpenter running? If it never answers, set surge.by to Placeholder.",
        to_annotation(at),
        format_duration(room::BY_PLACEHOLDER)
    );
    scene.notice(Reason::MarkIgnored, message)
}

impl Followed {
    /// Brings one entry up to date, or ends it.
    fn observe(&mut self, scene: &Scene<'_>, name: &String, mut mark: Mark) -> Result<(), Missing> {
        let was_in_flight = mark.is_in_flight();
        let (stays, ended) = match scene.claim(name).filter(|claim| claim.metadata.uid == mark.uid) {
            // The placeholder counts its own outcomes.
            _ if scene.anchor() == Some(name) => return Ok(()),
            Some(claim) => (self.progress(scene, claim, &mut mark)?, None),
            None if scene.view.why_unreadable("NodeClaim", name).is_some() => (true, None),
            None => outcome::of(scene, &mark).map(|ended| (ended.is_none(), ended))?,
        };
        let is_in_flight = mark.is_in_flight() || ended == Some(Ended::Success);
        if is_in_flight && !was_in_flight {
            self.news.push(
                scene.notice(Reason::RotationStarted, format!("Rotation of NodeClaim {name} by Karpenter; reason: {}", mark.due)).on(name),
            );
        }
        if stays {
            self.marks.claims.insert(name.clone(), mark);
        } else if let Some(ended) = ended.filter(|_| is_in_flight) {
            self.marks.ignored_at.take_if(|_| ended == Ended::Success && mark.due != Due::Drift);
            self.news.push(outcome::notice(scene, name, ended));
            self.outcomes.push((ended, mark));
        }
        Ok(())
    }

    /// Notes how far Karpenter has come with a NodeClaim. Returns whether its entry stays.
    fn progress(&mut self, scene: &Scene<'_>, claim: &NodeClaim, mark: &mut Mark) -> Result<bool, Missing> {
        let (now, is_drift, attempt) = (scene.now.trunc_subsecs(0), mark.due == Due::Drift, claim.condition("DisruptionReason"));
        let was_ours = mark.begun.is_some() && mark.reason.as_deref().is_none_or(|reason| reason == DRIFTED);
        let begun = attempt.map(|attempt| attempt.last_transition_time.or(mark.begun).unwrap_or(now));
        mark.deleted = claim.metadata.deletion_timestamp;
        if was_ours && mark.reason.is_some() && begun > mark.begun && mark.deleted.is_none() {
            self.fail(scene, claim, mark, "Karpenter gave its attempt up, and has begun another");
        }
        mark.reason = attempt.map(|attempt| attempt.reason.clone()).or(mark.reason.take());
        if mark.deleted.is_some() && mark.reason.is_none() {
            mark.reason = scene.view.or_default(outcome::reason(scene, mark))?;
        }
        // Old versions tell by a taint alone. A Node that is gone has been drained since the NodeClaim was read.
        let is_tainted = || Ok(!is_drift && scene.view.node(claim.node().unwrap_or_default())?.is_none_or(Node::is_disrupted));
        if begun.or(mark.deleted).is_some() || is_tainted()? {
            mark.begun =
                begun.or(mark.begun).or(mark.deleted).or(Some(now)).filter(|_| !is_drift || mark.reason.as_deref() == Some(DRIFTED));
            return Ok(true);
        }
        if was_ours || (!is_drift && scene.is_aborted(&claim.metadata.name)) {
            let gave_up = "Karpenter gave its attempt up. Its log says why the replacement was not initialized";
            self.fail(scene, claim, mark, if was_ours { gave_up } else { "aborted by the operator" });
            return Ok(false);
        }
        (mark.begun, mark.reason) = (None, None);
        if claim.is_marked() && !claim.is(DRIFTED) && (now - mark.at).abs() >= SILENCE {
            self.marks.ignored_at = Some(now);
        }
        Ok(if is_drift { scene.settings().drift_in_windows && claim.drifted_at().is_some() } else { claim.is_marked() })
    }

    fn fail(&mut self, scene: &Scene<'_>, claim: &NodeClaim, mark: &Mark, why: &str) {
        // A pass may have died between the write on the NodeClaim and the count.
        let is_noted = claim.metadata.stamp(keys::FAILED_AT).time().is_some_and(|failed| failed > mark.begun.unwrap_or(mark.at));
        let retries = retry_count(&claim.metadata) + u32::from(!is_noted);
        self.beside.effects.push(unmark(scene, claim, Some(retries)));
        let message = format!("Attempt {retries} on NodeClaim {} failed: {why}", claim.metadata.name);
        self.news.push(scene.notice_on(claim, Reason::RotationFailed, message));
        self.outcomes.push((Ended::Failure, mark.clone()));
    }

    /// Takes back the marks that may not stay, and returns the NodeClaims in flight.
    fn steer(&mut self, scene: &Scene<'_>, seen: &Assessment, marks: &Marks) -> Result<Vec<InFlight>, Missing> {
        for claim in scene.claims.iter().filter(|claim| claim.is_marked() && !claim.metadata.is_deleting()) {
            if scene.marks.claims.get(&claim.metadata.name).is_none_or(|mark| mark.uid != claim.metadata.uid) {
                self.take_back(scene, claim, None, "the NodePool has no record of it");
            }
        }
        let gate = seen.gates.iter().find(|gate| gate.stops_karpenter()).map(|gate| gate.detail.as_str());
        let stop = gate
            .or_else(|| room::obstacle(scene, seen, marks))
            .or_else(|| room::until(scene, seen).is_none().then_some("the window closes"));

        // Karpenter often launches one replacement after the other. The rest of the marks wait for their turn then.
        let is_busy = marks.claims.values().any(|mark| match mark.begun {
            Some(_) => mark.deleted.is_none_or(|deleted| scene.now - deleted < SILENCE),
            None => mark.ordered && scene.now - mark.at <= scene.settings().ready_timeout,
        });
        self.beside.conditions.extend(unlisted_taint(scene)?);
        let in_flight =
            marks.claims.iter().filter(|(_, mark)| mark.is_in_flight()).filter_map(|(name, mark)| Some((scene.claim(name)?, mark)));
        Missing::all(in_flight.map(|(claim, mark)| {
            let (state, waiting_for, drain) = if mark.deleted.is_some() {
                let watched = drain::watch(scene, claim)?;
                self.beside.conditions.extend(watched.conditions);
                self.beside.wake_at = soonest(self.beside.wake_at, watched.wake_at);
                (State::Draining, watched.waiting_for, watched.drain)
            } else {
                self.beside.wake_at = soonest(self.beside.wake_at, Some(scene.horizon()));
                (State::Pending, self.wait(scene, claim, mark, stop, is_busy)?, Drain::AsExpected)
            };
            let (node, since) = (claim.node().map(str::to_owned), mark.deleted.or(mark.begun).or(Some(mark.at)));
            let (claim, by, due) = (claim.metadata.name.clone(), Way::Karpenter, Some(mark.due));
            Ok(InFlight { claim, node, state, since, begun: mark.begun, waiting_for, by, due, drain })
        }))
    }

    /// Keeps a mark before the drain, or takes it back. Returns the words for `status`.
    fn wait(&mut self, scene: &Scene<'_>, claim: &NodeClaim, mark: &Mark, stop: Option<&str>, is_busy: bool) -> Result<String, Missing> {
        let (name, waited) = (&claim.metadata.name, (scene.now - mark.begun.unwrap_or(mark.at)).abs());
        let is_late = waited > scene.settings().ready_timeout;
        if mark.begun.is_some() {
            // Karpenter finishes its attempt without the mark, but begins no other.
            self.beside.effects.extend((claim.is_marked() && (is_late || stop.is_some())).then(|| unmark(scene, claim, None)));
            return Ok(format!("Karpenter brings the replacement of NodeClaim {name}"));
        }
        if let Some(why) = stop.or((!scene.is_due(name)).then_some("it is no longer due")) {
            return Ok(self.take_back(scene, claim, None, why));
        }
        // With a grace period, Karpenter drains a held node without a replacement.
        if let Some(hold) = held::hold(scene, claim)?.filter(|hold| matches!(hold.by, By::Work | By::Protection))
            && !(is_busy && held::is_passing(scene, claim, &hold))
        {
            return Ok(self.take_back(scene, claim, None, &format!("its node is held: {}", hold.why)));
        }
        if is_busy || (waited < SILENCE && !is_late) || !claim.is(DRIFTED) {
            return Ok(format!("NodeClaim {name} is marked, and waits for Karpenter"));
        }
        let said = scene.view.or_default(scene.view.claim_events(BLOCKED).map(|said| said.get(&mark.uid)))?;
        let message = format!(
            "Karpenter has not begun to replace NodeClaim {name}: {}. Its Pods must fit a new node within spec.limits, and the NodePool's \
             budgets count nodes that are not Ready. After readyTimeout other nodes go first.",
            said.map_or("it gives no reason", String::as_str)
        );
        self.beside.conditions.push(scene.notice(Reason::DisruptionBlocked, message.clone()).on(name));
        if is_late {
            self.take_back(scene, claim, Some(retry_count(&claim.metadata)), "Karpenter has not begun within readyTimeout");
        }
        Ok(message)
    }

    fn take_back(&mut self, scene: &Scene<'_>, claim: &NodeClaim, retries: Option<u32>, why: &str) -> String {
        let message = format!("The mark on NodeClaim {} is taken back: {why}", claim.metadata.name);
        let notice = scene.notice(Reason::MarkRemoved, message.clone()).on(&claim.metadata.name);
        self.beside.effects.push(unmark(scene, claim, retries).say(notice));
        message
    }
}

/// With `retries`, the NodeClaim backs off.
fn unmark(scene: &Scene<'_>, claim: &NodeClaim, retries: Option<u32>) -> Planned {
    let pool = &scene.pool.metadata;
    let was = claim.metadata.annotation(keys::HASH_WAS).and_then(|was| was.split_once('/'));
    // A new version of Karpenter hashes anew, and leaves out drifted NodeClaims.
    let was = was.filter(|(version, _)| pool.annotation(keys::HASH_VERSION).is_none_or(|present| present == *version));
    let hash = was.map(|(_, hash)| hash).or(pool.annotation(keys::HASH)).unwrap_or_default().to_owned();
    let unmark = ClaimWrite::Unmark { hash, failed: retries.map(|retries| (scene.now, retries)) };
    scene.dispensable(Effect::Claim(claim.metadata.name.clone(), unmark)).gone_is_fine()
}
