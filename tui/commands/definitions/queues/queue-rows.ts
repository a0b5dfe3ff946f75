/** Lists and changes queues for the `queues` and `queue` commands, returning their counts and settings as rows. */

import { type ListedQueue, readQueuePage } from '../../../../protocol/client/admin/queue-pages.js';
import { withStoredBytes } from '../../../../protocol/client/queues/stored-bytes.js';
import type { CallOptions, Cluster, QueueSettings } from '../../../../protocol/client/types.js';
import { ConcordError, isUnavailable } from '../../../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../../../protocol/schema/routing.js';
import {
  cliNameOf,
  formatSetting,
  isSettingDisabled,
  type QueueSettingDeclaration,
  type QueueSettingValue,
  type QueueSettingValues,
  SETTING_ENTRIES,
  SIZE_UNITS,
} from '../../../../protocol/schema/services/queues/queue-settings.js';
import { type CommandCall, type CommandOutcome, runAsOutcome } from '../../../connection/command-call.js';
import { formatDuration, formatSize } from '../../../format/format.js';
import { formatRecord } from '../../../format/table.js';
import { AdviceError, advice, suggest } from '../../../syntax/advice.js';
import { DAY_MS, DURATION_MS_MAX } from '../../../syntax/limits.js';
import { parseDuration } from '../../../syntax/value.js';
import { ShardListing } from '../partial-results.js';
import { omitUsualColumns } from '../screen-columns.js';
import { checkBullMQSettings, openQueue } from './bullmq-queues.js';
import { expandRateSetting, formatRateLimits, parsePause, readThrottling } from './throttles.js';

const QUEUES_PER_PAGE = 1000;

export async function listQueues(glob: string, call: CommandCall): Promise<CommandOutcome<QueueListingRow[]>> {
  const cluster = await call.cluster();
  const shards = cluster.groups.filter((group) => group !== COORDINATION_GROUP);
  const listing = new ShardListing(cluster, call);
  const rows = await Promise.all(
    shards.map((group) =>
      listShardQueues(group, glob, cluster, listing.options).catch((error: unknown) => {
        if (!isUnavailable(error)) throw error;
        listing.onUnavailable(group, error);
        return [];
      }),
    ),
  );
  const sorted = rows.flat().sort((a, b) => (a.queue < b.queue ? -1 : 1));
  const isAnyRestoring = sorted.some(({ restoring }) => restoring);
  // All rows of a table must have the same columns, and `restoring` keeps its released position.
  const result = sorted.map(({ restoring = false, bytes, ...row }) => ({
    ...row,
    ...(isAnyRestoring && { restoring }),
    bytes,
  }));
  return listing.finish({ result });
}

async function listShardQueues(group: string, glob: string, cluster: Cluster, options: CallOptions) {
  const rows: QueueListingRow[] = [];
  for (let after = ''; ;) {
    const page = await readQueuePage(cluster, { group, glob, after, n: QUEUES_PER_PAGE }, options);
    for (const listed of await withStoredBytes(cluster, group, page, options)) rows.push(toQueueRow(listed, group));
    if (page.length < QUEUES_PER_PAGE) return rows;
    after = rows.at(-1)?.queue ?? '';
  }
}

type QueueListingRow = ReturnType<typeof toQueueRow>;
type QueueRow = QueueListingRow & { readonly limitedFor: number | null; readonly completed: number };

function toQueueRow(
  {
    name,
    counts,
    oldest_ms,
    workers,
    settings,
    rates,
    paused_ms,
    restoring,
    bytes,
  }: ListedQueue & { bytes: number | null },
  group: string,
) {
  return {
    ...{ queue: name, ...counts, oldest: oldest_ms, workers, group },
    settings: settingsToJson(settings, isSettingDisabled),
    ...formatRateLimits(rates),
    pausedFor: paused_ms || null,
    ...(restoring && { restoring: restoring as boolean }),
    bytes,
  };
}

/** Omits the settings, which `queue <name>` shows, and the columns of rate limits and pauses that no queue has. */
export function toScreenRows(rows: readonly QueueListingRow[]): object[] {
  const screenRows = rows.map(({ settings, pausedFor, restoring, bytes, ...row }) => ({
    ...row,
    paused: restoring ? 'restoring' : settings['paused'] ? 'yes' : pausedFor && formatDuration(pausedFor),
    bytes: formatStoredBytes(bytes),
  }));
  return omitUsualColumns(screenRows, { rate: null, groupRate: null, paused: null, bytes: null });
}

function formatStoredBytes(bytes: number | null): string | null {
  return bytes === null ? null : formatSize(bytes);
}

/** Shows the fields of one queue that have a value, and its settings in the syntax of `queue <name> set`. */
export function toScreenText({ queue, settings, ...row }: QueueRow): { readonly text: string } {
  const fields = { ...row, bytes: formatStoredBytes(row.bytes) };
  const assignments = CLI_QUEUE_SETTINGS.flatMap(([name, setting]) => {
    const value = settings[jsonKeyOf(name)] ?? null;
    // The fields `rate` and `groupRate` show each rate limit together with its period.
    const isHidden =
      /^(group_)?rate/.test(name) ||
      (value === setting.default &&
        /^(keep_dead|lifecycle_events|quarantine|max_messages|max_bytes|reposition)$/.test(name));
    return value === null || isHidden ? [] : [`${cliNameOf(name)}=${formatSetting(setting, value)}`];
  });
  const lines = [
    `queue ${queue}${settings['paused'] ? ' (paused)' : ''}`,
    formatRecord(Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== null))),
    assignments.join('  '),
  ];
  return { text: lines.join('\n') };
}

function jsonKeyOf(settingName: string): string {
  return cliNameOf(settingName).replace(/-(.)/g, (_, letter: string) => letter.toUpperCase());
}

/** Converts settings to their JSON keys, such as `dedupWindow`. Durations are in ms, and null means off. */
function settingsToJson(values: Partial<QueueSettingValues>, isNull: typeof isSettingDisabled) {
  const json: Record<string, QueueSettingValue | null> = {};
  for (const [name, setting] of SETTING_ENTRIES) {
    const value = values[name];
    if (value !== undefined) json[jsonKeyOf(name)] = isNull(setting, value) ? null : value;
  }
  return json;
}

export async function changeQueue(
  queue: string,
  action: string | undefined,
  args: readonly string[],
  messageGroup: string | undefined,
  call: CommandCall,
): Promise<CommandOutcome<QueueRow & { readonly deletedSchedules?: number; readonly deletedJobs?: number }>> {
  const cluster = await call.cluster();
  const options = call.callOptions(call.node);
  const handle = cluster.queue(queue);
  if (messageGroup !== undefined && action !== undefined && action !== 'pause' && action !== 'resume')
    throw new ConcordError('USAGE', `--group does not apply to \`${action}\`: use it with \`pause\` or \`resume\``);
  const groupOptions = messageGroup === undefined ? options : { ...options, group: messageGroup };
  if (action !== 'set' && action !== 'remove' && action !== 'pause' && args.length > 0)
    throw new ConcordError('USAGE', `too many arguments: \`queue ${queue} ${action}\` takes no further arguments`);
  switch (action) {
    case 'pause': {
      const for_ms = parsePause(args, messageGroup);
      await handle.pause(for_ms === undefined ? options : { ...groupOptions, for_ms });
      break;
    }
    case 'resume':
      await handle.resume(groupOptions);
      break;
    case 'set': {
      const settings = parseSettings(args);
      await checkBullMQSettings(cluster, queue, settings, options);
      await handle.settings(settings, options);
      break;
    }
    case 'remove':
      await (await openQueue(queue, call)).cancel(parseMessageId(args), options);
      break;
    case 'delete': {
      const { schedules: deletedSchedules, jobs: deletedJobs } = await (await openQueue(queue, call)).delete(options);
      const outcome = await readQueueRow(queue, cluster, call.callOptions(call.node));
      const { bytes, ...row } = outcome.result;
      return { ...outcome, result: { ...row, deletedSchedules, deletedJobs, bytes } };
    }
    default:
  }
  return await readQueueRow(queue, cluster, call.callOptions(call.node), messageGroup);
}

/** Reads the current state of one queue, including the details that the queue listing omits. */
async function readQueueRow(
  queue: string,
  cluster: Cluster,
  options: CallOptions,
  messageGroup?: string,
): Promise<CommandOutcome<QueueRow>> {
  const queueHandle = cluster.queue(queue);
  const group = cluster.groupOf(queue);
  return await runAsOutcome(group, options, async (callOptions) => {
    const {
      ready,
      delayed,
      blocked,
      taken,
      dead,
      completed,
      oldest_ms: oldest,
      workers,
    } = await queueHandle.counts(callOptions);
    const values = await queueHandle.settings(undefined, callOptions);
    const settings = settingsToJson(values, ({ off }, value) => off !== undefined && value === 0);
    const limits = { ...formatRateLimits(values), ...(await readThrottling(queueHandle, messageGroup, callOptions)) };
    const [{ bytes = null } = {}] = await withStoredBytes(cluster, group, [{ name: queue }], callOptions);
    const counts = { ready, delayed, blocked, taken, dead, oldest, workers };
    return { queue, ...counts, group, settings, ...limits, completed, bytes };
  });
}

function parseMessageId(args: readonly string[]): number {
  const [id = ''] = args;
  if (args.length === 1 && /^[1-9]\d{0,14}$/.test(id)) return Number(id);
  throw new AdviceError(
    'USAGE',
    advice`expected one message ID as listed by \`peek\`, as in ${suggest('queue jobs remove 17')}`,
  );
}

function examplesFor(arg: string, setting: QueueSettingDeclaration | undefined): string {
  if (setting?.type === 'size') return `${setting.example}, or any whole number of ${SIZE_UNITS.join(', ')}`;
  return /^(group-|partition-)?rate=/.test(arg) ? RATE_EXAMPLES : SETTINGS_EXAMPLES;
}

function parseSettings(args: readonly string[]): Partial<QueueSettings> {
  const settings: Record<string, QueueSettingValue> = {};
  const assignments = args.flatMap((arg) => expandRateSetting(arg, args).map((assignment) => ({ arg, assignment })));
  for (const { arg, assignment } of assignments) {
    const [, cliName, text = ''] = /^([a-z_-]+)=(.*)$/.exec(assignment) ?? [];
    const [name, setting] =
      CLI_QUEUE_SETTINGS.find(([name]) => cliNameOf(name) === cliName?.replaceAll('_', '-')) ?? [];
    const value = setting && parseSetting(setting, text);
    if (name === undefined || setting === undefined || value === undefined)
      throw new ConcordError('USAGE', `invalid queue setting ${arg}; valid examples: ${examplesFor(arg, setting)}`);
    // A rate period gets the range error below, which has its lower maximum. Finished jobs can be kept for years.
    if (setting.type === 'duration' && Number(value) > DURATION_MS_MAX && !/(period|completed|dead)_ms$/.test(name))
      throw new ConcordError('USAGE', `the duration in ${arg} is too long (maximum: 49d)`);
    if ('min' in setting && (Number(value) < setting.min || Number(value) > setting.max)) {
      const range = `from ${formatLimit(setting, setting.min)} to ${formatLimit(setting, setting.max)}`;
      throw new ConcordError('INVALID', `invalid queue setting ${arg}: ${cliName} must be ${range}`);
    }
    settings[name] = value;
  }
  if (args.length === 0)
    throw new ConcordError('USAGE', `expected at least one queue setting, such as ${SETTINGS_EXAMPLES}`);
  return settings;
}

function formatLimit(setting: QueueSettingDeclaration, limit: number): string {
  const days = limit / DAY_MS;
  return setting.type === 'duration' && days > 0 && Number.isInteger(days) ? `${days}d` : formatSetting(setting, limit);
}

function parseSetting({ type }: QueueSettingDeclaration, text: string): QueueSettingValue | undefined {
  if (type === 'choice') return text;
  if (type === 'percent') return /^\d{1,3}%$/.test(text) ? Number.parseInt(text, 10) : undefined;
  if (type === 'duration') return parseDuration(text);
  if (type === 'size') {
    const [, digits, unit] = /^(\d{1,12})(\D*)$/.exec(text) ?? [];
    const exponent = SIZE_UNITS.indexOf(unit || 'B');
    return digits === undefined || exponent < 0 ? undefined : Number(digits) * 1024 ** exponent;
  }
  if (type === 'count') return /^\d{1,9}$/.test(text) ? Number(text) : undefined;
  return /^(true|false)$/.test(text) ? text === 'true' : undefined;
}

const CLI_QUEUE_SETTINGS = SETTING_ENTRIES.filter(([, { example }]) => example !== undefined);
const RATE_EXAMPLES = 'rate=10 (per second), rate=30/1m, group-rate=5/1h';
const SETTINGS_EXAMPLES = CLI_QUEUE_SETTINGS.map(([name, { example }]) => `${cliNameOf(name)}=${example}`).join(', ');

export const SETTINGS_HELP = CLI_QUEUE_SETTINGS.map(([name, setting]) => {
  const { example, help, off } = setting;
  const line = `\`${cliNameOf(name)}=${example}\`: ${help}`;
  if (off?.value === setting.default) return `${line} (default: 0, ${off.meaning}).`;
  return `${line}${off ? `; 0 for ${off.meaning}` : ''} (default: ${formatSetting(setting, setting.default)}).`;
}).join('\n');
