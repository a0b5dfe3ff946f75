/** Queues as rows: what is in them, and their settings. */

import type { CallOptions, Cluster, QueueSettings } from '../../protocol/client/types.js';
import { ConcordError, isUnavailable } from '../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import type { ResultOf } from '../../protocol/operations.js';
import {
  cliNameOf,
  formatSetting,
  fromPositional,
  isSettingDisabled,
  QUEUE_DEFAULTS,
  type QueueSettingDeclaration,
  type QueueSettingValue,
  type QueueSettingValues,
  SETTING_ENTRIES,
} from '../../protocol/services/queue-settings.js';
import { DURATION_MS_MAX } from '../grammar/limits.js';
import { parseDuration } from '../grammar/value.js';
import { type CommandCall, type CommandOutcome, runForOutcome } from '../session/call.js';
import { ShardListing } from './partial.js';
import { deleteSchedules } from './schedules.js';

type Listed = ResultOf<'queue.list'>[number];

/** How many rows a shard is asked for at a time. */
const PAGE = 1000;

/** All queues whose names match the pattern, in all shards. */
export async function queueRows(glob: string, call: CommandCall): Promise<CommandOutcome<QueueRow[]>> {
  const cluster = await call.cluster();
  const shards = cluster.groups.filter((group) => group !== COORDINATION_GROUP);
  const listing = new ShardListing(cluster, call);
  const rows = await Promise.all(
    shards.map((group) =>
      rowsIn(group, glob, cluster, listing.options).catch((error: unknown) => {
        if (!isUnavailable(error)) throw error;
        listing.onUnavailable(group, error);
        return [];
      }),
    ),
  );
  return listing.finish({ result: rows.flat().sort((a, b) => (a.queue < b.queue ? -1 : 1)) });
}

async function rowsIn(group: string, glob: string, cluster: Cluster, options: CallOptions) {
  const rows: QueueRow[] = [];
  for (let after = ''; ; ) {
    const { value } = await cluster.read('queue.list', [glob, after, PAGE], { ...options, group });
    const page = value as Listed[];
    rows.push(...page.map((listed) => rowOf(listed, group)));
    if (page.length < PAGE) return rows;
    after = rows.at(-1)?.queue ?? '';
  }
}

/** A queue as `queues` shows it. */
type QueueRow = ReturnType<typeof rowOf>;

function rowOf([queue, ready, delayed, taken, dead, oldest, workers, settings, blocked = 0]: Listed, group: string) {
  const counts = { ready, delayed: delayed - blocked, blocked, taken, dead };
  return {
    queue,
    ...counts,
    oldest,
    workers,
    group,
    settings: showSettings(fromPositional(settings), isSettingDisabled),
  };
}

/** The given settings under their JSON keys, such as `dedupWindow`. Durations are in ms, and null means off. */
function showSettings(values: Partial<QueueSettingValues>, isNull: typeof isSettingDisabled): object {
  const shown: Record<string, QueueSettingValue | null> = {};
  for (const [name, setting] of SETTING_ENTRIES) {
    const value = values[name];
    const key = cliNameOf(name).replace(/-(.)/g, (_, letter: string) => letter.toUpperCase());
    if (value !== undefined) shown[key] = isNull(setting, value) ? null : value;
  }
  return shown;
}

/** Carries out the action on a queue, and answers with the queue as it is then. */
export async function changeQueue(
  queue: string,
  action: string | undefined,
  what: readonly string[],
  call: CommandCall,
): Promise<CommandOutcome<QueueRow & { readonly deletedSchedules?: number }>> {
  const cluster = await call.cluster();
  const options = call.callOptions(call.node);
  const handle = cluster.queue(queue);
  if (action !== 'set' && action !== 'remove' && what.length > 0)
    throw new ConcordError('USAGE', `too many arguments: \`queue ${queue} ${action}\` takes no further arguments`);
  switch (action) {
    case 'pause':
      await handle.pause(options);
      break;
    case 'resume':
      await handle.resume(options);
      break;
    case 'set':
      await handle.settings(settingsIn(what), options);
      break;
    case 'remove':
      await handle.remove(idIn(what), options);
      break;
    case 'delete': {
      // Schedules go first, or they would refill the queue.
      const deletedSchedules = await deleteSchedules(handle, options);
      await handle.purge(options);
      await handle.purge({ ...options, state: 'taken' });
      // A window of 0 makes the queue forget the dedup ids that it knows.
      const current = await handle.settings({ dedup_window_ms: 0 }, options);
      // Nodes of an earlier release reject a newer setting, even with its default value.
      const custom = SETTING_ENTRIES.filter(([name]) => current[name] !== QUEUE_DEFAULTS[name]);
      await handle.settings(Object.fromEntries(custom.map(([name]) => [name, QUEUE_DEFAULTS[name]])), options);
      const answer = await shown(queue, cluster, call.callOptions(call.node));
      return { ...answer, result: { ...answer.result, deletedSchedules } };
    }
    default:
  }
  return await shown(queue, cluster, call.callOptions(call.node));
}

/** A queue as it is now, with what the list of all queues leaves out. */
async function shown(queue: string, cluster: Cluster, options: CallOptions): Promise<CommandOutcome<QueueRow>> {
  const handle = cluster.queue(queue);
  const group = cluster.groupOf(queue);
  return await runForOutcome(group, options, async (asking) => {
    const { ready, delayed, blocked, taken, dead, oldest_ms: oldest, workers } = await handle.counts(asking);
    const values = await handle.settings(undefined, asking);
    const settings = showSettings(values, ({ off }, value) => off !== undefined && value === 0);
    return { queue, ready, delayed, blocked, taken, dead, oldest, workers, group, settings };
  });
}

function idIn(what: readonly string[]): number {
  const [id = ''] = what;
  if (what.length === 1 && /^[1-9]\d{0,14}$/.test(id)) return Number(id);
  throw new ConcordError('USAGE', 'expected one message ID as listed by `peek`, as in `queue jobs remove 17`');
}

/** Reads settings such as `concurrency=3 visibility=2m`. @throws ConcordError USAGE */
function settingsIn(what: readonly string[]): Partial<QueueSettings> {
  const settings: Record<string, QueueSettingValue> = {};
  for (const one of what) {
    const [, typed, text = ''] = /^([a-z-]+)=(.*)$/.exec(one) ?? [];
    const [name, setting] = SETTABLE.find(([name]) => cliNameOf(name) === typed) ?? [];
    const value = setting && parseSetting(setting, text);
    if (name === undefined || value === undefined)
      throw new ConcordError('USAGE', `invalid queue setting ${one}; valid examples: ${SETTINGS_RULE}`);
    if (Number(value) > DURATION_MS_MAX)
      throw new ConcordError('USAGE', `the duration in ${one} is too long (maximum: 49d)`);
    settings[name] = value;
  }
  if (what.length === 0)
    throw new ConcordError('USAGE', `expected at least one queue setting, such as ${SETTINGS_RULE}`);
  return settings;
}

function parseSetting({ type }: QueueSettingDeclaration, text: string): QueueSettingValue | undefined {
  if (type === 'duration') return parseDuration(text);
  if (type === 'count') return /^\d{1,9}$/.test(text) ? Number(text) : undefined;
  return /^(true|false)$/.test(text) ? text === 'true' : undefined;
}

const SETTABLE = SETTING_ENTRIES.filter(([, { example }]) => example !== undefined);
const SETTINGS_RULE = SETTABLE.map(([name, { example }]) => `${cliNameOf(name)}=${example}`).join(', ');

/** One line of help for each setting that `queue <name> set` accepts. */
export const SETTINGS_HELP = SETTABLE.map(([name, setting]) => {
  const { example, help, off } = setting;
  const line = `\`${cliNameOf(name)}=${example}\`: ${help}`;
  if (off?.value === setting.default) return `${line} (default: 0, ${off.meaning}).`;
  return `${line}${off ? `; 0 for ${off.meaning}` : ''} (default: ${formatSetting(setting, setting.default)}).`;
}).join('\n');
