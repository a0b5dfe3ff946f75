/** Derives the sentences of a node's pane by comparing two consecutive views of that node. Pure. */
import type { Ballot, Campaign, ForcedTimeout, ReplicaHistory } from '../../../protocol/schema/node-state.js';
import { itemsSince } from '../../../protocol/schema/recent-items.js';
import { translateStepDown } from '../../../protocol/wire/released-texts.js';
import type { Tone } from '../../format/tone.js';
import { OBSTACLE_TEXTS, REFUSAL_TEXTS } from '../../health/election-text.js';
import { describeFaults } from '../../health/fault-text.js';
import { formatList } from '../../syntax/names.js';
import { nodeEvents } from './event-log.js';
import { formatEntries } from './raft-story.js';
import type { NodeSentence, NodeView, ReplicaView } from './screen-state.js';

/** The steps of a term, in the order in which one causes the next. */
const TERM_STEPS = ['pre-vote', 'campaign', 'vote', 'win', 'follow', 'discard', 'step-down'] as const;
/** A node's exit causes the loss of contact that the other nodes report. */
const NODE_RANKS = { exit: 0, lostContact: 1 };

type GroupSentence = Omit<NodeSentence, 'group' | 'rank'> & { readonly rank: number };

interface ReplicaReport {
  readonly replica: ReplicaView | undefined;
  /** Undefined for a recording of release 0.5.0 or earlier. */
  readonly history: ReplicaHistory | undefined;
}

/** Returns what has happened on the node: first what concerns the whole node, and then each Raft group's events. */
export function describeNodeChanges(old: NodeView | undefined, node: NodeView): NodeSentence[] {
  const ofNode = [...describeProcess(old, node), ...describeLink(old, node)];
  if (old?.told === node.told || node.heard === null) return ofNode;
  const isFirstReport = old?.heard == null;
  const hasRestarted = !isFirstReport && (node.started ?? Number.NEGATIVE_INFINITY) > (old.heard ?? 0);
  // A restarted node has forgotten its connections, its faults and its part in elections.
  const known = hasRestarted ? undefined : old;
  const reportOf = (view: NodeView | undefined, group: string): ReplicaReport => ({
    replica: view?.groups[group],
    history: view?.told.histories?.[group],
  });
  const groups = [...new Set([...Object.keys(node.groups), ...Object.keys(known?.groups ?? {})])];
  return [
    ...ofNode,
    ...(hasRestarted && node.process === null ? [nodeSentence('restarted', 'good')] : []),
    ...(isFirstReport ? [] : describeContacts(known, node)),
    ...describeFaultChange(known, node),
    ...(isFirstReport ? [] : describeInvalidations(known, node)),
    ...nodeEvents(old, node).map(({ kind, text }) =>
      nodeSentence(
        text.startsWith(`${node.id} `) ? text.slice(node.id.length + 1) : text,
        kind === 'warn' ? 'warn' : 'plain',
      ),
    ),
    ...groups.flatMap((group) => {
      const report = reportOf(node, group);
      // The first report does not say when its earlier elections happened, so only their result is listed.
      const sentences = isFirstReport
        ? describeRole(node.id, undefined, report)
        : describeReplica(node.id, reportOf(known, group), report);
      return sentences.map((sentence) => ({ ...sentence, group }));
    }),
  ];
}

function nodeSentence(text: string, tone: Tone = 'plain', rank: number | null = null): NodeSentence {
  return { group: '', text, tone, rank };
}

function describeProcess(old: NodeView | undefined, { process }: NodeView): NodeSentence[] {
  const previous = old?.process?.state;
  if (process === null || process.state === previous) return [];
  switch (process.state) {
    case 'running':
      return previous === undefined ? [] : [nodeSentence(previous === 'paused' ? 'resumed' : 'started', 'good')];
    case 'failed':
      return [nodeSentence(`failed: ${process.reason || 'process exited unexpectedly'}`, 'bad', NODE_RANKS.exit)];
    case 'killed':
      return [nodeSentence('killed', 'bad', NODE_RANKS.exit)];
    case 'paused':
      return [nodeSentence('paused', 'warn', NODE_RANKS.exit)];
    case 'stopped':
      // The nodes of a new cluster are listed as stopped before their first start.
      return previous === undefined ? [] : [nodeSentence('stopped', 'warn', NODE_RANKS.exit)];
    case 'starting':
      // A restart passes through no stopped state.
      return previous === 'stopping' || previous === 'running'
        ? [nodeSentence('stopped', 'warn', NODE_RANKS.exit)]
        : [];
    case 'stopping':
      return [];
  }
}

/** Without a supervisor, the TUI's own connection is the only sign of a node's exit. */
function describeLink(old: NodeView | undefined, { link, reason, process }: NodeView): NodeSentence[] {
  if (process !== null || link === old?.link) return [];
  if (link === 'down') return [nodeSentence(`unreachable${reason && ` (${reason})`}`, 'bad', NODE_RANKS.exit)];
  return link === 'up' && old?.link === 'down' ? [nodeSentence('reachable again', 'good')] : [];
}

function describeContacts(old: NodeView | undefined, node: NodeView): NodeSentence[] {
  const peersOf = (view: NodeView | undefined, isConnected: boolean) =>
    (view?.told.members ?? []).flatMap(({ id, connected }) => (connected === isConnected && id !== node.id ? id : []));
  const previous = peersOf(old, true);
  const lost = peersOf(node, false).filter((id) => previous.includes(id));
  const gained = peersOf(node, true).filter((id) => !previous.includes(id));
  return [
    ...(lost.length > 0 ? [nodeSentence(`lost contact with ${formatList(lost)}`, 'warn', NODE_RANKS.lostContact)] : []),
    ...(gained.length > 0 ? [nodeSentence(`connected to ${formatList(gained)}`)] : []),
  ];
}

function describeFaultChange(old: NodeView | undefined, node: NodeView): NodeSentence[] {
  const [previous, current] = [old, node].map((view) => describeFaults(view?.told.faults ?? []).join(', '));
  if (previous === current) return [];
  return [current === '' ? nodeSentence('faults ended', 'good') : nodeSentence(`fault: ${current}`, 'warn')];
}

function describeInvalidations(old: NodeView | undefined, { told: { invalidations } }: NodeView): NodeSentence[] {
  if (invalidations === undefined) return [];
  return itemsSince(old?.told.invalidations?.count ?? 0, invalidations).map(({ key, previous, omitted }) => ({
    ...nodeSentence(`invalidated its copy of ${key} (was ${previous})`),
    omitted,
  }));
}

function termSentence(
  term: number,
  step: (typeof TERM_STEPS)[number],
  text: string,
  tone: Tone = 'plain',
): GroupSentence {
  return { text, tone, rank: term * TERM_STEPS.length + TERM_STEPS.indexOf(step) };
}

function describeReplica(id: string, old: ReplicaReport, report: ReplicaReport): GroupSentence[] {
  const { replica, history } = report;
  if (replica === undefined) return [termSentence(old.replica?.term ?? 0, 'step-down', 'gave up its replica')];
  return [
    ...describeHistory(id, old.history, history),
    ...(isFollowing(id, replica) || history === undefined ? describeRole(id, old.replica, report) : []),
    ...describeVoters(old.replica, replica),
    ...describeReturnToLeader(old, report),
  ].sort((a, b) => a.rank - b.rank);
}

/** A node reports at most ten times per second, but its history also has the steps between two reports. */
function describeHistory(
  id: string,
  old: ReplicaHistory | undefined,
  history: ReplicaHistory | undefined,
): GroupSentence[] {
  if (history === undefined || history === old) return [];
  const { pre_vote, campaign, ballots, step_down, discarded } = history;
  const sentences = describeForcedTimeout(old?.forced_timeout, history.forced_timeout);
  const isNewCampaign = campaign !== null && campaign.term !== old?.campaign?.term;
  if (isNewCampaign) {
    if (old?.pre_vote?.term !== campaign.term) sentences.push(...describeCause(campaign));
    sentences.push(termSentence(campaign.term, 'campaign', `campaigns for term ${campaign.term}`, 'warn'));
  }
  if (campaign?.won && (isNewCampaign || !old?.campaign?.won)) sentences.push(describeWin(id, campaign.term, campaign));
  if (pre_vote !== null && pre_vote.term !== old?.pre_vote?.term)
    sentences.push(
      ...describeCause(pre_vote),
      termSentence(pre_vote.term, 'pre-vote', `seeks pre-votes for term ${pre_vote.term}`),
    );
  const isKnown = (ballot: Ballot) => old?.ballots.some((other) => JSON.stringify(other) === JSON.stringify(ballot));
  sentences.push(...ballots.filter((ballot) => !isKnown(ballot)).flatMap(describeBallot));
  if (step_down !== null && step_down.term !== old?.step_down?.term)
    sentences.push(termSentence(step_down.term, 'step-down', describeStepDown(step_down.reason), 'warn'));
  if (discarded !== null && discarded.term !== old?.discarded?.term) {
    const text = `discarded its uncommitted ${formatEntries(discarded.first, discarded.last)}`;
    sentences.push(termSentence(discarded.term, 'discard', text, 'warn'));
  }
  return sentences;
}

function describeForcedTimeout(old: ForcedTimeout | undefined, forced: ForcedTimeout | undefined): GroupSentence[] {
  if (forced === undefined || forced.count === old?.count) return [];
  const text =
    forced.obstacle === null
      ? 'its timeout was forced'
      : `ignored a forced timeout: ${OBSTACLE_TEXTS[forced.obstacle]}`;
  return [termSentence(forced.term, 'pre-vote', text, 'warn')];
}

/** The other causes of a campaign already have a sentence, such as `lost contact with n2`. */
function describeCause({ term, cause, previous_leader, forced }: Campaign): GroupSentence[] {
  if (forced) return [];
  if (cause === 'timeout') return [termSentence(term, 'pre-vote', `no heartbeats from ${previous_leader}`, 'warn')];
  if (cause === 'transfer') return [termSentence(term, 'pre-vote', `${previous_leader} asks it to take over`)];
  return cause === 'retry' ? [termSentence(term, 'pre-vote', 'its campaign elected no leader', 'warn')] : [];
}

function describeStepDown(reason: string): string {
  return reason === '' ? 'stepped down' : `stepped down: ${translateStepDown(reason)}`;
}

/** A granted pre-vote is omitted, because the vote follows it. A refused one explains why no election begins. */
function describeBallot({ candidate, term, pre, refusal }: Ballot): GroupSentence[] {
  if (refusal === null) return pre ? [] : [termSentence(term, 'vote', `voted for ${candidate} in term ${term}`)];
  const text = `refused ${candidate} ${pre ? 'a pre-vote' : `its vote in term ${term}`}: ${REFUSAL_TEXTS[refusal]}`;
  return [termSentence(term, pre ? 'campaign' : 'vote', text)];
}

function describeWin(id: string, term: number, campaign: Campaign | null | undefined): GroupSentence {
  const voters = campaign?.term === term ? campaign.votes.filter((voter) => voter !== id) : [];
  const votes = voters.length === 1 ? `${voters[0]}'s vote` : `the votes of ${formatList(voters)}`;
  return termSentence(term, 'win', `won term ${term}${voters.length === 0 ? '' : `, with ${votes}`}`, 'good');
}

function isFollowing(id: string, { leader }: ReplicaView): boolean {
  return leader !== '' && leader !== id;
}

/** Describes the replica's role, unless it had the same role, term and leader before. */
function describeRole(id: string, old: ReplicaView | undefined, { replica, history }: ReplicaReport): GroupSentence[] {
  if (replica === undefined) return [];
  const { role, term, leader } = replica;
  const isSame = old?.term === term && old.leader === leader;
  if (isFollowing(id, replica))
    return isSame ? [] : [termSentence(term, 'follow', `follows ${leader} in term ${term}`)];
  if (isSame && old.role === role) return [];
  if (role === 'leader') return [describeWin(id, term, history?.campaign)];
  return role === 'candidate' ? [termSentence(term, 'campaign', `campaigns for term ${term}`, 'warn')] : [];
}

/** A refused pre-vote changes neither term nor leader, so the pane would otherwise not say how the attempt has ended. */
function describeReturnToLeader(old: ReplicaReport, { replica, history }: ReplicaReport): GroupSentence[] {
  const forced = history?.forced_timeout;
  if (forced?.obstacle !== null || replica?.term !== forced.term - 1 || replica.leader === '') return [];
  if (forced.count === old.history?.forced_timeout?.count) return [];
  return [termSentence(forced.term, 'follow', `lost the pre-vote: ${replica.leader} still leads`)];
}

function describeVoters(old: ReplicaView | undefined, { term, voters }: ReplicaView): GroupSentence[] {
  if (old === undefined || old.voters.length === 0 || old.voters.join() === voters.join()) return [];
  return [termSentence(term, 'follow', `now has the voters ${formatList(voters)}`)];
}
