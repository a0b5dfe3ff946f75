/** Explains the nodes' logs and the last election of a Raft group in sentences, in the Raft paper's terms. Pure. */
import type { Campaign } from '../../../protocol/schema/node-state.js';
import { formatCount } from '../../format/format.js';
import { describeVotes, explainForcedTimeout } from '../../health/election-text.js';
import { selectModel } from './group-summaries.js';
import { findNewestLeader, type NodeLog } from './raft-logs.js';
import type { ScreenState } from './screen-state.js';
import { isLive, showsRaftMessages } from './selectors.js';

export interface Sentence {
  readonly text: string;
  readonly isWarning: boolean;
}

const CAUSE_TEXTS: Readonly<Record<Campaign['cause'], (previousLeader: string) => string>> = {
  bootstrap: () => 'the group was new',
  timeout: (leader) => `the heartbeats of leader ${leader} stopped`,
  disconnected: (leader) => `its connection to leader ${leader} closed`,
  transfer: (leader) => `leader ${leader} transferred its leadership`,
  'stepped-down': () => 'it had stepped down and found no new leader',
  retry: () => 'its previous campaign elected no leader',
  start: () => 'it found no leader after its start',
};

/** Returns what happens to uncommitted entries, then the last election, and then any attempts to start the next. */
export function tellRaftStory(state: ScreenState, logs: readonly NodeLog[]): Sentence[] {
  const term = Math.max(0, ...logs.map(({ replica }) => replica.term));
  const warn = (text: string): Sentence => ({ text, isWarning: true });
  const inform = (text: string): Sentence => ({ text, isWarning: false });
  const election = hasUnreportedVotes(state)
    ? ['The nodes have not yet reported the effect of the newest vote messages.']
    : [
        ...describeElection(logs, term),
        ...logs.flatMap((log) => describeLeaderless(state, log, logs)),
        ...logs.flatMap((log) => describeFailedTimeout(log, logs)),
      ];
  return [
    ...logs.flatMap((log) => describeStuckEntries(state, log, logs)).map(warn),
    ...logs.flatMap((log) => describeDiscardedEntries(log, term)).map(warn),
    ...election.map(inform),
  ];
}

/** A rewind can stop between a message and its node's next status report, where the older report would contradict it. */
function hasUnreportedVotes(state: ScreenState): boolean {
  if (state.past === null || !showsRaftMessages(state)) return false;
  return state.raftMessages.records.some((record) => {
    if (record.event === 'gap' || !record.kind.includes('vote') || record.at > state.now) return false;
    const node = state.nodes[record.node];
    return node !== undefined && isLive(state, node) && record.at + record.error_ms > (node.heard ?? 0);
  });
}

export function formatEntries(first: number, last: number): string {
  return first === last ? `entry ${formatCount(first)}` : `entries ${formatCount(first)}-${formatCount(last)}`;
}

function describeStuckEntries(state: ScreenState, log: NodeLog, logs: readonly NodeLog[]): string[] {
  const { node, replica, history, conflict } = log;
  const leader = findNewestLeader(logs)?.node.id;
  if (conflict !== null)
    return [
      `${node.id} will discard its uncommitted ${formatEntries(conflict, replica.last)} when leader ${leader} reaches it.`,
    ];
  const { network } = selectModel(state);
  const hasLedTerm = history?.campaign?.won === true && history.campaign.term === replica.term;
  // If there is a newer leader, it has the same entries, and has committed them or will do so.
  const isStuck =
    hasLedTerm &&
    (leader ?? node.id) === node.id &&
    (replica.role !== 'leader' || !network.reachesMajority(node.id, replica.voters));
  if (!isStuck || !isLive(state, node) || replica.last === replica.commit) return [];
  return [`${node.id} cannot commit ${formatEntries(replica.commit + 1, replica.last)}: it reaches no majority.`];
}

function describeDiscardedEntries({ node, history }: NodeLog, term: number): string[] {
  if (history?.discarded?.term !== term) return [];
  const { first, last } = history.discarded;
  return [`${node.id} discarded its uncommitted ${formatEntries(first, last)}, and copied the leader's log.`];
}

function describeElection(logs: readonly NodeLog[], term: number): string[] {
  const leader = logs.find(({ replica }) => replica.term === term && replica.leader !== '')?.replica.leader;
  const campaigns = findCampaigns(logs, term);
  if (campaigns.length === 0) return leader === undefined ? [] : [`Term ${term}: ${leader} was elected.`];
  const isDecided = leader !== undefined || campaigns.some(({ won }) => won);
  // A failover is often followed by a transfer that balances the leaders, which must not hide the failover.
  const failover = campaigns.every(({ cause }) => cause === 'transfer') ? findCampaigns(logs, term - 1) : [];
  return [...failover.filter(({ won, cause }) => won && cause !== 'transfer'), ...campaigns].flatMap((campaign) => {
    const { id, cause, previous_leader, won, forced } = campaign;
    const outcome = won || id === leader ? `${id} won` : isDecided ? `${id} lost` : 'No majority yet';
    return [
      `Term ${campaign.term}: ${id} campaigned because ${forced ? 'its timeout was forced' : CAUSE_TEXTS[cause](previous_leader)}.`,
      `${outcome}: ${describeVotes(logs, id, campaign, false)}.`,
    ];
  });
}

/** Returns the campaigns for a term that the nodes still remember, the winner's first. */
function findCampaigns(logs: readonly NodeLog[], term: number): (Campaign & { readonly id: string })[] {
  return logs
    .flatMap(({ node: { id }, history }) => (history?.campaign?.term === term ? [{ id, ...history.campaign }] : []))
    .sort((a, b) => Number(b.won) - Number(a.won));
}

/** Describes a replica that has no leader: why it stepped down, and whether the others would elect it. */
function describeLeaderless(
  state: ScreenState,
  { node, replica, history }: NodeLog,
  logs: readonly NodeLog[],
): string[] {
  if (history === undefined || replica.leader !== '' || !isLive(state, node)) return [];
  const { step_down, pre_vote, forced_timeout } = history;
  const answers = pre_vote?.forced && forced_timeout && { answered: forced_timeout.answered };
  return [
    ...(step_down?.term === replica.term
      ? [`${node.id} stepped down as leader of term ${replica.term}: ${step_down.reason}.`]
      : []),
    ...(pre_vote !== null && replica.role === 'precandidate'
      ? [
          `${node.id} asks if it could win term ${pre_vote.term} (pre-vote): ${describeVotes(logs, node.id, { ...pre_vote, ...answers }, true)}.`,
        ]
      : []),
  ];
}

/** Describes a forced timeout after which the replica has a leader in the same term, as if nothing had happened. */
function describeFailedTimeout(log: NodeLog, logs: readonly NodeLog[]): string[] {
  const { replica, history } = log;
  if (history?.forced_timeout?.term !== replica.term + 1) return [];
  if (replica.leader === '' && history.forced_timeout.obstacle === null) return [];
  return [`After a forced timeout, ${explainForcedTimeout(log, logs)?.reason}.`];
}
