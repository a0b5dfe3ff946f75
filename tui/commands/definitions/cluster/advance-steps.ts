/** The steps by which a client makes a temporary cluster skip time. The command `advance` and the simulator run them. */
import { ConcordError } from '../../../../protocol/errors.js';
import { formatList } from '../../../syntax/names.js';

export interface AdvanceHost {
  groups(): readonly string[];
  /** Sends the admin request `advance` to all members. Returns the results of the nodes that respond. */
  send<T>(argument: object): Promise<T[]>;
  hasTimedOut(): boolean;
  waitBeforeRetry(): Promise<unknown>;
}

/** The value of each Raft group's wall-clock timeline, in ms. */
type GroupDates = ReadonlyMap<string, number>;

/** Skips `ms`, and waits for the work that becomes due. Returns the total skipped time in ms. @throws ConcordError */
export async function runAdvanceSteps(id: number, ms: number, host: AdvanceHost): Promise<number> {
  // Unflushed cache writes and new cron schedules count their time from a later log entry, which must precede the skip.
  const before = await settle(new Map(), host);
  try {
    const totals = await host.send<number>({ step: 'skip', id, ms });
    if (totals.length === 0) throw new ConcordError('UNREACHABLE', 'no node has responded');
    await settle(new Map([...before].map(([group, date]) => [group, date + ms])), host);
    return Math.max(...totals);
  } catch (error) {
    if (!(error instanceof ConcordError) || error.code === 'INVALID') throw error;
    const message = `the time may have been skipped, so do not repeat \`advance\`: ${error.message}`;
    throw new ConcordError(error.code, message, { details: error.details, definite: false });
  }
}

/** Waits until each Raft group has reached its date in `targets`, and has no due work and no outdated cache lines. */
async function settle(targets: GroupDates, host: AdvanceHost): Promise<GroupDates> {
  const dates = new Map<string, number>();
  for (;;) {
    const caches = await host.send<number>({ step: 'drop' });
    for (const response of await host.send<Record<string, number>>({ step: 'settle', caches }))
      for (const [group, date] of Object.entries(response))
        if (date >= (targets.get(group) ?? 0)) dates.set(group, date);
    const groups = host.groups().filter((group) => !dates.has(group));
    if (groups.length === 0 && dates.size > 0) return dates;
    if (host.hasTimedOut())
      throw new ConcordError(
        'TIMEOUT',
        `\`advance\` timed out waiting for the Raft groups ${formatList(groups)}: start or resume their nodes, or heal their faults`,
        { details: { groups }, definite: true },
      );
    await host.waitBeforeRetry();
  }
}
