/** Everything that is not as it should be, as a survey found it: what `health` and `status` say. */
import { formatNames } from '../names.js';
import { formatDuration } from '../spelling.js';
import { faultWords, repairText } from './faults.js';
import type { Problem } from './integrity.js';
import { integrityProblems } from './integrity.js';
import { absenceProblem, linkProblems, quorumAdvice, uncheckedGroups, uncheckedProblems } from './link-problems.js';
import { type Fragile, riskOf } from './risk.js';
import { standingOf } from './standing.js';
import { isUp, replicasIn, type Survey, type Surveyed } from './survey.js';
import { type GroupRow, groupRows } from './survey-rows.js';

/** All problems in words. */
export function problemsOf(found: Survey): string[] {
  return mendableOf(found).map(({ what }) => what);
}

/** The worst last: what is down, out of touch, broken on order, full, led by nobody, about to stop. */
export function mendableOf(found: Survey): Problem[] {
  const up = new Set(found.members.filter(isUp).map(({ id }) => id));
  const rows = groupRows(found, found.groups);
  const stray = new Map(found.members.map((member) => [member.id, straysOf(member, rows)]));
  const ofGroups = groupProblems(found, up, stray);
  const unchecked = uncheckedProblems(found);
  const hasQuorum = unchecked.length === 0 && !ofGroups.some(({ stops }) => stops);
  return [
    ...found.members.flatMap((member) =>
      isUp(member)
        ? nodeProblems(found, member, rows, stray.get(member.id) ?? [])
        : absenceProblem(found, member, hasQuorum),
    ),
    ...clockProblems(found),
    ...certificateProblems(found),
    ...found.groups.flatMap((group) => integrityProblems(group, replicasIn(found, group))),
    ...unchecked,
    ...ofGroups,
  ];
}

/** Clocks that are wrong: as a node says that knows of a majority, or else the first one. */
function clockProblems({ members }: Survey): Problem[] {
  const told = members.flatMap(({ id, state }) => (state?.clocks ? [{ id, ...state.clocks }] : []));
  const one = told.find(({ agreed }) => agreed) ?? told[0];
  return Object.entries(one?.ahead_ms ?? {}).map(([id, ahead_ms]) => {
    const way = `${formatDuration(Math.abs(ahead_ms))} ${ahead_ms > 0 ? 'ahead' : 'behind'}`;
    const what = one?.agreed
      ? `the clock of ${id} is ${way}: synchronize it`
      : `the clocks of ${id} and ${one?.id} are ${formatDuration(Math.abs(ahead_ms))} apart, and no majority agrees on the time: delays, expiry and schedules may not count the time during which the whole cluster is down`;
    return { what, mend: 'synchronize the clocks with NTP: run `timedatectl set-ntp true` on each machine' };
  });
}

/** Certificates that end within a week, or have ended: then no connection to that node comes up any more. */
function certificateProblems({ members }: Survey): Problem[] {
  return members.flatMap(({ id, state }) => {
    const ends = state?.certificate_ends;
    if (typeof ends !== 'number') return [];
    const what = `the certificate of ${id} expires on ${new Date(ends).toISOString().slice(0, 10)}: renew it`;
    return [{ what, mend: RENEW }];
  });
}

/** What is to be done about a certificate that ends. */
export const RENEW =
  'replace the files in the `cert` and `key` settings with renewed ones: nodes reload them every minute';

/**
 * The groups in which a voter follows no leader although there is one: it may be cut off. A replica that is being
 * added or dropped has no vote, and normally spends some time without a leader.
 */
function straysOf({ id, state }: Surveyed, rows: readonly GroupRow[]): string[] {
  return rows
    .filter(
      ({ group, leader, replicas }) => leader !== null && replicas.includes(id) && state?.groups[group]?.leader === '',
    )
    .map(({ group }) => group);
}

function nodeProblems(found: Survey, member: Surveyed, rows: readonly GroupRow[], stray: readonly string[]): Problem[] {
  const { id, state } = member;
  if (state === null) return [];
  const { repair, groups, space } = state;
  // A snapshot is the normal way to fill a new replica, which has no vote yet.
  const behind = rows
    .filter(({ group, replicas }) => groups[group]?.installing === true && replicas.includes(id))
    .map(({ group }) => group);
  const problems = linkProblems(found, member);
  const add = (what: string, mend: string) => problems.push({ what, mend });
  // A repair explains why the node has no leader.
  if (repair !== null)
    add(
      repairText(id, repair),
      `${id} resyncs automatically while the other nodes are up: restore contact with any that are missing, and check the disk of ${id}`,
    );
  else if (stray.length > 0)
    add(`${id} has no contact with the leader of ${formatNames(stray)}`, `check that the other nodes can reach ${id}`);
  if (behind.length > 0)
    add(
      `${id} is far behind and is receiving a snapshot of ${formatNames(behind)}`,
      `no action needed: ${id} catches up automatically`,
    );
  if (space !== 'ok')
    add(
      `the disk of ${id} is ${space === 'full' ? 'full' : 'nearly full'}`,
      'free or add disk space, but do not delete anything inside the data directory',
    );
  for (const fault of faultWords(state.faults ?? []))
    add(`injected fault: ${id} ${fault}`, 'run `heal` to end all injected faults');
  return problems;
}

function groupProblems(
  found: Survey,
  up: ReadonlySet<string>,
  stray: ReadonlyMap<string, readonly string[]>,
): Problem[] {
  const stateOf = new Map(found.members.map(({ id, state }) => [id, state]));
  /** What is wrong, and with which groups. */
  const wrong = new Map<string, string[]>();
  const note = (what: string, group: string) => wrong.set(what, [...(wrong.get(what) ?? []), group]);
  const fragile: Fragile[] = [];
  const unchecked = uncheckedGroups(found);
  for (const { group, replicas, leader } of groupRows(found, found.groups)) {
    const voters = replicas.map((id) => ({
      id,
      alive: up.has(id) && stray.get(id)?.includes(group) !== true,
      repairing: stateOf.get(id)?.groups[group]?.repairing === true,
    }));
    const { level, alive, majority, critical, repairing } = standingOf(voters, leader ?? '');
    const vote = repairing.length > 0 ? ' and can vote' : '';
    if (unchecked.includes(group)) continue;
    if (voters.length === 0) note('no reachable node has a replica', group);
    else if (level === 'lost')
      note(`no majority: ${alive} of ${voters.length} voters are reachable${vote}, a quorum needs ${majority}`, group);
    else if (leader === null) note('no leader', group);
    if (level === 'edge' && alive < voters.length) fragile.push({ id: group, critical });
  }
  const risk = riskOf(fragile, [...up], found.groups.length);
  return [
    ...[...wrong].map(([what, groups]) => ({
      what: `${formatNames(groups)}: ${what}`,
      mend: quorumAdvice(found),
      stops: true as const,
    })),
    ...(risk === ''
      ? []
      : [{ what: risk, mend: 'restore the missing nodes before you stop or restart any other node' }]),
  ];
}
