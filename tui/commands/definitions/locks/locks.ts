/** CLI commands for locks. */
import { type Cluster, type Lock, type LockMode, WAIT_MS } from '../../../../protocol/client/index.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../../../protocol/schema/routing.js';
import { formatExactMs } from '../../../../protocol/schema/services/command-format.js';
import {
  CONVERT_PARAMS,
  GRANT,
  LOCK_MODE_WORDS,
  LOCK_MODES,
  RELEASE_PARAMS,
  RELEASE_RESULT,
  REVOKE_PARAMS,
} from '../../../../protocol/schema/services/locks.js';
import { type CommandCall, type CommandOutcome, outcomeOf, runAsOutcome } from '../../../connection/command-call.js';
import { formatDuration, pluralize } from '../../../format/format.js';
import { formatRecord, formatTable, type TableRow } from '../../../format/table.js';
import { advice, suggest, suggestInShell, type Text } from '../../../syntax/advice.js';
import { formatValue } from '../../../syntax/format-value.js';
import { DURATION_MS_MAX } from '../../../syntax/limits.js';
import { formatList } from '../../../syntax/names.js';
import { joinShellWords } from '../../../syntax/shell-command.js';
import { fetchClientNames } from '../cluster/list-sessions.js';
import { defineCommand } from '../define-command.js';
import { describeTokens } from './fence-text.js';
import { decodeLockMode, findLock, type LockListRow, listLocks, listWaits, withModeNames } from './lock-pages.js';
import { withWaitPosition } from './lock-wait-progress.js';
import { drawWaitGraph, type WaitGraphEdge, type WaitGraphOwner } from './wait-graph.js';

const LOCK_ARGUMENT = { name: 'lock', kind: 'lock', help: 'the lock name' } as const;
const LOCKS_ARGUMENT = {
  name: 'locks',
  kind: 'locks',
  placeholder: 'lock...',
  help: 'one or more lock names; all are acquired together, or none',
} as const;

const ACQUIRE_FLAGS = [
  {
    name: 'mode',
    kind: 'modes',
    help: 'the lock mode: exclusive (x), update (u) or shared (s), or one mode per lock, as in shared,exclusive (default: exclusive)',
  },
  {
    name: 'hold',
    kind: 'lifetime',
    max: DURATION_MS_MAX,
    help: 'release the lock automatically after this time (default: no limit)',
  },
  {
    name: 'delay',
    kind: 'duration',
    help: 'if this session expires or the lock is revoked, keep the lock unavailable for this long (default: 0)',
  },
  {
    name: 'min-hold',
    kind: 'duration',
    help: 'keep the lock unavailable for this long after its grant, even after a release or exit (default: 0)',
  },
  { name: 'note', kind: 'text', help: 'attach a note to the lock; the `lock` command shows it next to the holder' },
] as const;

const HELD_LOCK_SHAPE = '{lock, mode, token, session}; an array if several';
const LOCK_ROW_FIELDS = 'lock, mode, holders, queue, lastToken, sessions';

export const LOCK_COMMANDS = {
  acquire: defineCommand({
    section: 'locks',
    synonyms: ['hold', 'grab'],
    arguments: [LOCKS_ARGUMENT],
    flags: [{ name: 'wait', kind: 'wait', help: 'how long to wait for the locks (default: 30s)' }, ...ACQUIRE_FLAGS],
    supportsFence: true,
    effect: 'changes',
    returns: HELD_LOCK_SHAPE,
    help: 'acquire one or more locks, waiting if necessary',
    details:
      'Exclusive mode excludes all other holders. Shared mode is compatible with shared and update mode. Update mode is for a reader that may later `convert` to exclusive. JSON and the output in a shell name the modes x, s and u. Waiters are served in order. The time of --wait is added to the --timeout of the command.\nLocks are reentrant: this session can acquire a lock again without waiting, and must release it as many times.\nThe fencing token increases whenever the lock enters or leaves exclusive mode. Pass --fence lock:token to the commands that the lock protects, so that commands of an earlier holder are rejected.\nA lock is released when its session ends, so a single `concord acquire` in a shell fails unless it has --min-hold. To hold a lock while a program runs, use `concord with-lock k -- program`.\n`token`: the fencing token of the lock.\n`session`: the ID of the session that holds the lock.',
    examples: [
      'acquire build',
      'acquire build --wait 5s --note "nightly build"',
      'acquire(a, b) --mode shared,exclusive',
      'acquire k --hold 1m',
      'acquire report --min-hold 1m',
    ],
    format: 'record',
    run: ({ arguments: { locks }, flags }, call) => acquireLocks(locks, flags, flags.wait ?? WAIT_MS, call),
    describeSessionEffect: (command) => describeLockEnd(command, command.flags.wait),
    successText: describeAcquired,
    canBlock: true,
  }),
  try: defineCommand({
    section: 'locks',
    synonyms: ['trylock', 'tryacquire'],
    arguments: [LOCKS_ARGUMENT],
    flags: ACQUIRE_FLAGS,
    supportsFence: true,
    effect: 'changes',
    returns: HELD_LOCK_SHAPE,
    help: 'acquire one or more locks without waiting',
    details:
      'Equivalent to `acquire --wait 0`. Fails with WOULD_BLOCK if a lock cannot be granted immediately. A single `concord try` in a shell needs --min-hold: to hold a lock while a program runs, use `concord with-lock k --wait 0 -- program`.\n`token`: the fencing token of the lock.\n`session`: the ID of the session that holds the lock.',
    examples: ['try build', 'try report --min-hold 1m', 'try(a, b) --mode shared'],
    format: 'record',
    run: ({ arguments: { locks }, flags }, call) => acquireLocks(locks, flags, 0, call),
    describeSessionEffect: (command) => describeLockEnd(command, 0),
    successText: describeAcquired,
  }),
  release: defineCommand({
    section: 'locks',
    synonyms: ['unlock', 'free', 'unhold'],
    arguments: [LOCK_ARGUMENT],
    flags: [{ name: 'token', kind: 'token', help: 'release the lock only if this is still its fencing token' }],
    supportsFence: true,
    effect: 'changes',
    returns: '{lock, held}',
    help: 'release a lock',
    details: '`held`: how many more times this session must release the lock. At 0, the session no longer holds it.',
    examples: ['release build', 'release build --token 118'],
    tooManyArgumentsMessage: advice`\`release\` takes one lock name and no mode: run ${suggest('release <name>')} for each lock`,
    format: 'record',
    async run({ arguments: { lock }, flags: { token } }, call) {
      const cluster = await call.cluster();
      const { owner } = call.locks.getLockContext(cluster);
      const hold = call.locks.latestHold(lock);
      if (hold === undefined || (token !== undefined && token !== hold.token)) {
        // This CLI session has no such hold. Send the release anyway, so that the cluster returns the error.
        const argument = RELEASE_PARAMS.toTuple({ owner, lock, token });
        const receipt = await cluster.command('lock.release', argument, call.callOptions(call.node));
        const { held } = RELEASE_RESULT.toFields(receipt.value);
        return outcomeOf(receipt, { lock, held });
      }
      return runAsOutcome(COORDINATION_GROUP, call.callOptions(call.node), async (callOptions) => {
        await hold.release(callOptions);
        return { lock, held: call.locks.holdCount(lock) };
      });
    },
    describeSessionEffect: ({ arguments: { lock } }) =>
      advice`only the session that holds a lock can release it. To take it from its holder, use ${suggest(`revoke ${formatValue(lock)}`)}`,
    successText: ({ lock, held }) =>
      held === 0 ? `released ${lock}` : `you still hold ${lock}: release it ${pluralize(held, 'more time')}`,
  }),
  convert: defineCommand({
    section: 'locks',
    synonyms: ['upgrade', 'downgrade'],
    arguments: [
      LOCK_ARGUMENT,
      {
        name: 'mode',
        kind: 'mode',
        placeholder: 'shared|update|exclusive',
        help: 'the new lock mode: shared (s), update (u) or exclusive (x)',
      },
    ],
    flags: [{ name: 'wait', kind: 'wait', help: 'how long to wait for the lock to be upgraded (default: 30s)' }],
    supportsFence: true,
    effect: 'changes',
    returns: '{lock, mode, token, session}',
    help: 'upgrade or downgrade the mode of a held lock',
    details:
      'A downgrade is immediate. An upgrade waits for the other holders, ahead of all waiters that do not hold the lock yet. If two shared holders both upgrade, the second fails immediately with DEADLOCK. To avoid that, acquire the lock in update mode if you may need to upgrade.\n`token`: the fencing token of the lock.\n`session`: the ID of the session that holds the lock.',
    examples: ['convert build exclusive', 'convert(build, shared)', 'convert build x --wait 5s'],
    format: 'record',
    async run({ arguments: { lock, mode }, flags: { wait: wait_ms = WAIT_MS } }, call) {
      const cluster = await call.cluster();
      const { owner } = call.locks.getLockContext(cluster);
      const hold = call.locks.latestHold(lock);
      if (hold === undefined) {
        const argument = CONVERT_PARAMS.toTuple({ owner, lock, mode: LOCK_MODES[mode] });
        const receipt = await cluster.command('lock.convert', argument, call.callOptions(call.node));
        const { mode: newMode, token } = GRANT.toFields(receipt.value);
        return outcomeOf(receipt, { lock, mode: decodeLockMode(newMode), token, session: cluster.session.id });
      }
      return runAsOutcome(COORDINATION_GROUP, call.callOptions(call.node), async (callOptions) => {
        const converting = withModeNames(() => hold.convert(mode, { ...callOptions, wait_ms, onError: call.onError }));
        await (wait_ms === 0 ? converting : withWaitPosition([lock], cluster, call, converting));
        return toHeldLockRow(hold, cluster);
      });
    },
    describeSessionEffect: ({ arguments: { lock, mode } }) =>
      advice`only the session that holds a lock can convert it. To hold it while a program runs, use ${suggestInShell(`with-lock ${joinShellWords([lock])} --mode ${LOCK_MODE_WORDS[mode]} -- <program>`)}`,
    successText: (held) => `converted: ${describeHold(held.lock, held.mode)}; ${describeTokens([held])}`,
    canBlock: true,
  }),
  holds: defineCommand({
    section: 'locks',
    supportsFence: true,
    effect: 'reads',
    returns: `[{${LOCK_ROW_FIELDS}}]`,
    help: 'list the locks that this session holds',
    details:
      '`holders`, `queue`: the numbers of holders and of waiters of the lock.\n`lastToken`: the newest fencing token of the lock.\n`sessions`: the session IDs of the first few holders.',
    examples: ['holds'],
    format: 'rows',
    async run(_, call) {
      const cluster = await call.cluster();
      const { id } = cluster.session;
      // A client without a session holds no locks, and session ID 0 would list all locks.
      if (id === 0) return { result: [] };
      const { receipt, value } = await listLocks(cluster, '*', id, call.callOptions(call.node));
      return outcomeOf(receipt, value.map(toLockRow));
    },
    describeSessionEffect: () =>
      advice`a new session holds no locks. To list the locks of all sessions, use ${suggest('locks')}`,
    screenResult: (rows) => rows.map(withModeWord),
  }),
  locks: defineCommand({
    section: 'locks',
    arguments: [
      { name: 'glob', kind: 'glob', help: 'a glob for lock names, with * and ? (default: all locks)', optional: true },
    ],
    supportsFence: true,
    effect: 'reads',
    returns: `[{${LOCK_ROW_FIELDS}, clients}]`,
    help: 'list the locks that are held, waited for or still blocked',
    details:
      '`holders`: the number of holders of the lock.\n`queue`: the number of waiters for the lock.\n`sessions`, `clients`: the session IDs and client names of the first few holders.\n`lastToken`: the newest fencing token of the lock.',
    examples: ['locks', 'locks build*'],
    format: 'rows',
    async run({ arguments: { glob = '*' } }, call) {
      const { receipt, value } = await listLocks(await call.cluster(), glob, 0, call.callOptions(call.node));
      const clients = value.length === 0 ? new Map<number, string>() : await fetchClientNames(call);
      const rows = value.map((lock) => {
        const row = toLockRow(lock);
        return { ...row, clients: row.sessions.map((session) => clients.get(session) ?? null) };
      });
      return outcomeOf(receipt, rows);
    },
    // On the screen, show client names instead of session IDs.
    screenResult: (rows) => rows.map(({ sessions: _, ...row }) => withModeWord(row)),
  }),
  lock: defineCommand({
    section: 'locks',
    arguments: [LOCK_ARGUMENT],
    supportsFence: true,
    effect: 'reads',
    returns: '{lock, mode, holders, queue, lastToken, delay}',
    help: 'show the holders and waiters of a lock',
    details:
      'This command does not take the lock: use `acquire` or `concord with-lock` for that. All times are in milliseconds.\n`holders`: the holders of the lock, as {session, client, owner, mode, count, age, left, note, host, pid}, where `age` is the time since the grant and `left` is the remaining time of `acquire --hold` or of a lease. A lease has the session 0.\n`queue`: the waiters in the order in which they are served, as {session, client, owner, mode, age, left, conversion, host, pid}, where `left` is the remaining wait time.\n`host`, `pid`: the host name and process ID that the client reported, as in `sessions`; null for a lease.\n`delay`: how much longer the lock stays unavailable because an earlier holder used `acquire --delay` or `acquire --min-hold`.\n`lastToken`: the newest fencing token, or null if the lock has no holders or waiters.',
    examples: ['lock build'],
    tooManyArgumentsMessage: advice`\`lock <name>\` only shows a lock. To take it, use ${suggest('acquire <name>')}; to run a program under it, use ${suggestInShell('with-lock <name> -- <program>')} in a shell`,
    format: { description: 'one line, a table of holders and a table of waiters', text: formatLock },
    async run({ arguments: { lock } }, call) {
      const cluster = await call.cluster();
      const { receipt, value: lockState } = await findLock(cluster, lock, call.callOptions(call.node));
      const { token: lastToken = null, holders = [], queue = [], delay_ms } = lockState ?? {};
      const withModeLetter = <T extends { mode: number }>(party: T) => ({ ...party, mode: decodeLockMode(party.mode) });
      const mode = decodeLockMode(Math.max(0, ...holders.map((holder) => holder.mode)));
      const parties = { holders: holders.map(withModeLetter), queue: queue.map(withModeLetter) };
      return outcomeOf(receipt, { lock, mode, ...parties, lastToken, delay: delay_ms || null });
    },
    successText({ lock, mode, queue, lastToken, delay }) {
      if (mode === null && delay !== null)
        return advice`lock ${lock} is not held, but an earlier holder keeps it unavailable for ${formatDuration(delay)}: ${suggest(`revoke ${formatValue(lock)} --ignore-delay`)} frees it`;
      if (mode === null) return advice`lock ${lock} is not held: ${suggest(`acquire ${formatValue(lock)}`)} takes it`;
      const wait = queue.length === 0 ? '' : `, and has ${pluralize(queue.length, 'waiter')}`;
      return `${lock} is held in ${LOCK_MODE_WORDS[mode]} mode with token ${lastToken}${wait}`;
    },
    screenResult: (lock) => ({ ...lock, holders: lock.holders.map(withModeWord), queue: lock.queue.map(withModeWord) }),
    showsResultRows: true,
  }),
  waits: defineCommand({
    section: 'locks',
    supportsFence: true,
    effect: 'reads',
    returns: '{edges: [{waiter, holder, lock}]}',
    help: 'show which lock owners are waiting for which',
    details:
      'Draws a tree. Its roots are the holders that are not waiting, and each waiter is indented below the owner that blocks it. If a client has several owners, session/owner identifies each one.\n`waiter`, `holder`: the owner that waits for the lock and the owner that blocks it, each as {session, client, owner, mode}.',
    examples: ['waits', 'waits --json'],
    format: { description: 'a drawing', text: formatWaits },
    async run(_, call) {
      const cluster = await call.cluster();
      const { receipt, value: waitRows } = await listWaits(cluster, call.callOptions(call.node));
      const clients = waitRows.length === 0 ? new Map<number, string>() : await fetchClientNames(call);
      const toParty = (session: number, owner: number, mode: number): WaitGraphOwner => {
        return { session, client: clients.get(session) ?? null, owner, mode: decodeLockMode(mode) };
      };
      const edges = waitRows.map(
        ([waiterSession, waiter, waiterMode, holderSession, holder, lock, holderMode]): WaitGraphEdge => {
          return {
            waiter: toParty(waiterSession, waiter, waiterMode),
            holder: toParty(holderSession, holder, holderMode),
            lock,
          };
        },
      );
      return outcomeOf(receipt, { edges });
    },
    screenResult: (result) => ({ text: formatWaits(result) }),
  }),
  revoke: defineCommand({
    section: 'locks',
    synonyms: ['steal', 'break'],
    arguments: [LOCK_ARGUMENT],
    flags: [
      {
        name: 'after',
        kind: 'duration',
        help: 'ask the holders to release the lock, and revoke it only after this grace period (default: 0)',
      },
      {
        name: 'ignore-delay',
        kind: 'switch',
        help: 'also end the lock delay, so that the next holder can start while a revoked holder still runs',
      },
    ],
    supportsFence: true,
    effect: 'destroys',
    returns: '{lock, burnt, holders}',
    help: 'forcibly take a lock from its holders',
    details:
      'The holders are notified immediately, and those of HTTP leases at their next renewal. With --after, a lock that is released within the grace period is not revoked. Leases and a minimum hold end too.\nA revoked lock stays unavailable for its lock delay (`acquire --delay`; `with-lock` sets one), so that its holder can stop. A lock delay that has already begun continues. `lock` shows the remaining time.\n`burnt`: the fencing token that is now invalid; null if the lock was not held, or if --after defers the revocation.\n`holders`: the number of holders of the lock.',
    examples: ['revoke build --yes', 'revoke build --after 10s --yes', 'revoke build --ignore-delay --yes'],
    format: 'record',
    async run({ arguments: { lock }, flags: { after = 0, 'ignore-delay': ignore_delay = false } }, call) {
      const cluster = await call.cluster();
      const argument = REVOKE_PARAMS.toTuple({ lock, after_ms: after, ignore_delay });
      const receipt = await cluster.command('lock.revoke', argument, call.callOptions(call.node));
      const [burnt, holders] = receipt.value;
      return outcomeOf(receipt, { lock, burnt: burnt || null, holders });
    },
    successText({ lock, holders }, { flags: { after, 'ignore-delay': ignoresDelay } }) {
      const delayNote = ignoresDelay ? '' : '; a lock delay, if any, still applies';
      if (holders === 0) return `lock ${lock} was not held${delayNote}`;
      return after
        ? `asked the holders to release ${lock}; it will be revoked in ${formatDuration(after)}`
        : `revoked ${lock}${delayNote}`;
    },
  }),
  fence: defineCommand({
    section: 'locks',
    arguments: [{ name: 'fence', kind: 'fence', placeholder: 'lock:token', help: 'a lock name and a fencing token' }],
    effect: 'reads',
    returns: '{lock, token, valid, current}',
    help: 'check that a fencing token is still valid',
    details:
      "Check the token before you write to a resource outside Concord.\n`current`: the lock's current token, or null if the lock is not held.",
    failsIf: 'the token is not valid',
    examples: ['fence build:118'],
    format: 'record',
    async run({ arguments: { fence } }, call) {
      const { lock, token } = fence;
      const cluster = await call.cluster();
      const receipt = await cluster.read('lock.fence', [lock, token], call.callOptions(call.node));
      const [valid, current] = receipt.value;
      const outcome = outcomeOf(receipt, { lock, token, valid, current: current || null });
      return valid ? outcome : { ...outcome, unwell: true };
    },
    successText: ({ lock, token, valid }) =>
      valid
        ? `${lock}:${token} is valid: the lock is held with this token`
        : `${lock}:${token} is not valid: the lock is not held with this token`,
  }),
} as const;

interface HoldFlags {
  readonly mode?: readonly LockMode[];
  readonly hold?: number;
  readonly delay?: number;
  readonly 'min-hold'?: number;
  readonly note?: string;
}

function describeLockEnd(
  { arguments: { locks }, flags }: { arguments: { locks: readonly string[] }; flags: HoldFlags },
  wait: number | undefined,
): Text | undefined {
  if (flags['min-hold']) return undefined;
  const { mode: modes = [], hold, delay, note } = flags;
  const times = Object.entries({ wait, hold, delay }).flatMap(([name, ms]) =>
    ms === undefined ? [] : [`--${name}`, ms === 0 ? '0' : formatExactMs(ms)],
  );
  // `with-lock` takes one lock, so several need one `with-lock` inside another.
  const commands = locks.map((lock, i) => {
    const mode = modes[i] ?? modes[0];
    const modeFlag = mode === undefined ? [] : ['--mode', LOCK_MODE_WORDS[mode]];
    return `with-lock ${joinShellWords([lock, ...modeFlag, ...times, ...(note === undefined ? [] : ['--note', note])])} --`;
  });
  return advice`a lock is released when its session ends. To hold it while a program runs, use ${suggestInShell(`${commands.join(' concord ')} <program>`)}`;
}

async function acquireLocks(
  locks: readonly string[],
  flags: HoldFlags,
  wait_ms: number,
  call: CommandCall,
): Promise<CommandOutcome<HeldLockRow | HeldLockRow[]>> {
  const { mode: modes = ['x'], hold, delay, 'min-hold': minHold, note } = flags;
  const [first = 'x'] = modes;
  if (modes.length > 1 && modes.length !== locks.length)
    throw new ConcordError(
      'USAGE',
      `got ${modes.length} modes for ${pluralize(locks.length, 'lock')}: specify one mode for all locks, or one per lock`,
    );
  const requests = locks.map((lock, i) => [lock, modes[i] ?? first] as const);
  const cluster = await call.cluster();
  const options = {
    wait_ms,
    onError: call.onError,
    ...(hold === undefined ? {} : { hold_ms: hold }),
    ...(delay === undefined ? {} : { delay_ms: delay }),
    ...(minHold === undefined ? {} : { min_hold_ms: minHold }),
    ...(note === undefined ? {} : { note }),
  };
  return runAsOutcome(COORDINATION_GROUP, call.callOptions(call.node), async (callOptions) => {
    const acquiring = withModeNames(() =>
      call.locks.getLockContext(cluster).acquire(requests, { ...callOptions, ...options }),
    );
    const held = await (wait_ms === 0 ? acquiring : withWaitPosition(locks, cluster, call, acquiring));
    const rows = held.map((lock) => toHeldLockRow(lock, cluster));
    const [only] = rows;
    return only === undefined || rows.length > 1 ? rows : only;
  });
}

type HeldLockRow = ReturnType<typeof toHeldLockRow>;

function toHeldLockRow({ name, mode, token }: Lock, cluster: Cluster) {
  return { lock: name, mode, token, session: cluster.session.id };
}

function describeAcquired(
  held: HeldLockRow | HeldLockRow[],
  { arguments: { locks }, flags }: { arguments: { locks: readonly string[] }; flags: HoldFlags },
): Text {
  const [first = ''] = locks;
  const [summary, release] = Array.isArray(held)
    ? [describeHolds(held), 'you release them']
    : [describeHold(first, held.mode), suggest(`release ${formatValue(first)}`)];
  const tokens = describeTokens([held].flat());
  if (flags.hold !== undefined && Number.isFinite(flags.hold))
    return advice`${summary} for ${formatDuration(flags.hold)}, or until ${release}; ${tokens}`;
  return advice`${summary} until ${release} or exit; ${tokens}`;
}

function describeHold(lock: string, mode: LockMode | null): string {
  return `you hold ${lock} ${mode === null || mode === 'x' ? 'exclusively' : `in ${LOCK_MODE_WORDS[mode]} mode`}`;
}

function describeHolds(held: readonly HeldLockRow[]): string {
  return `you hold ${formatList(held.map(({ lock, mode }) => `${lock} (${LOCK_MODE_WORDS[mode]})`))}`;
}

/** For the screen only: scripts read the letter, both in JSON and in the columns of the output in a shell. */
function withModeWord<T extends { readonly mode: LockMode | null }>(row: T) {
  return { ...row, mode: row.mode && LOCK_MODE_WORDS[row.mode] };
}

export function toLockRow([lock, token, mode, holders, queue, sessions]: LockListRow) {
  return { lock, mode: decodeLockMode(mode), holders, queue, lastToken: token, sessions };
}

function formatLock({ holders, queue, ...rest }: { readonly holders: TableRow[]; readonly queue: TableRow[] }): string {
  const titledTable = (name: string, rows: readonly TableRow[]) => (rows.length === 0 ? [] : [name, formatTable(rows)]);
  return [formatRecord(rest), ...titledTable('holders', holders), ...titledTable('queue', queue)].join('\n');
}

function formatWaits({ edges }: { readonly edges: readonly WaitGraphEdge[] }): string {
  return drawWaitGraph(edges).join('\n');
}
