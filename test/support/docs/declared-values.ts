/**
 * A guide names the declaration of each limit or default that it prints, in a comment after the number and its unit:
 * `64 KiB<!--=job_value_bytes_max-->`. The comment is an arithmetic expression without spaces. Its names are those of
 * `DECLARED`, or numeric constants of the source, as `DEFAULT_TTL_MS` or with the file, `factory:DEFAULT_TIMEOUT_MS`.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join, parse } from 'node:path';
import { createContext, runInContext } from 'node:vm';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { ScaledLimits } from '../../../node/state-machine/scaled-limits.js';
import { AMPLE_BUFFER_LIMITS } from '../../../protocol/config/buffer-limits.js';
import { ALL_SETTINGS } from '../../../protocol/config/settings.js';
import { LIMITS } from '../../../protocol/limits.js';
import { RAFT_MESSAGE_LIMITS } from '../../../protocol/schema/raft-messages.js';
import { QUEUE_DEFAULTS } from '../../../protocol/schema/services/queues/queue-settings.js';
import { toLimitValues } from '../../../protocol/schema/services/service.js';
import { mergeDeclarations } from '../../../protocol/schema/services/services.js';
import { SHARDS_DEFAULT } from '../../../protocol/schema/shards.js';
import { GATEWAY_LIMITS } from '../../../tui/gateway/limits.js';
import { SCREEN_LIMITS } from '../../../tui/screen/state/screen-state.js';
import { BATCH_LIMITS } from '../../../tui/tools/batch/limits.js';
import { projectRoot } from '../../mutations/project-files.js';

const shardLimits = new ScaledLimits(SHARDS_DEFAULT);
shardLimits.setRulesVersion(NEWEST_ENTRY_VERSION);

/** The limits of a cluster with the default number of shards, and the defaults of node and queue settings. */
const DECLARED = createContext({
  ...LIMITS,
  ...toLimitValues(mergeDeclarations('limits')),
  ...shardLimits.queue,
  ...shardLimits.cacheLines,
  ...Object.fromEntries(ALL_SETTINGS.map(([name, setting]) => [name, setting.default])),
  ...QUEUE_DEFAULTS,
  buffers: AMPLE_BUFFER_LIMITS,
  batch: BATCH_LIMITS,
  gateway: GATEWAY_LIMITS,
  raft_messages: RAFT_MESSAGE_LIMITS,
  screen: SCREEN_LIMITS,
});

const CONSTANTS = ['node', 'protocol', 'tui']
  .flatMap((name) => readdirSync(join(projectRoot(), name), { recursive: true }).map((path) => `${name}/${path}`))
  .filter((path) => path.endsWith('.ts'))
  .flatMap((path) =>
    [...readFileSync(join(projectRoot(), path), 'utf8').matchAll(/\bconst ([A-Z_\d]+) = ([\d_ .*<+/-]+);/g)].map(
      ([, name, expression]) => ({ file: parse(path).name, name, expression }),
    ),
  );

const DURATIONS_MS = { ms: 1, s: 1000, minute: 60_000, hour: 3_600_000, day: 86_400_000 };
const SIZES = { byte: 1, kB: 1e3, MB: 1e6, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30 };
const UNITS: Record<string, number> = { ...DURATIONS_MS, ...SIZES, '%': 0.01 };
const MARKED_NUMBER = new RegExp(`(\\d[\\d,.]*)?(\\s+(${Object.keys(UNITS).join('|')})s?)?<!--=(.*?)-->`, 'g');
/** Only a marker is attached to the text before it. Other comments, such as `<!-- end -->`, start their line. */
const MALFORMED_MARKER = /(?<=\S)<!--(?!=\S*-->).*?-->/s;

function findConstant(reference: string, file: string | undefined, name: string): string {
  const [only, ...others] = CONSTANTS.filter((other) => other.name === name && other.file === (file ?? other.file));
  if (only !== undefined && others.length === 0) return `(${only.expression})`;
  throw new Error(`${reference} must name exactly one constant: correct the name, or write it as file:${name}`);
}

/** Returns `page` with the declared value in place of each marked number. @throws Error for an invalid comment */
export function withDeclaredValues(page: string): string {
  const [malformed] = MALFORMED_MARKER.exec(page) ?? [];
  if (malformed !== undefined) throw new Error(`${malformed} checks no number: write it as <!--=NAME-->`);
  return page.replace(MARKED_NUMBER, (marked, printed, _unitText, unit, expression: string) => {
    const value = runInContext(expression.replace(/(?:([a-z][a-z-]*):)?\b([A-Z][A-Z_\d]+)/g, findConstant), DECLARED);
    if (printed === undefined || !Number.isFinite(value)) throw new Error(`${marked} must follow and name a number`);
    return marked.replace(printed, (value / (UNITS[unit] ?? 1)).toLocaleString('en-US'));
  });
}
