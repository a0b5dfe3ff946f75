/**
 * Names in two spellings of Unicode: an é is one character, or an e with an accent behind it, as macOS writes the names of files. They look the same, and the
 * screen shows them alike: whoever types one of them means the name that there is.
 */
import type { CallOptions, Cluster } from '../../protocol/client/types.js';
import type { DeliveryReceipt } from '../../protocol/delivery.js';
import { ConcordError } from '../../protocol/errors.js';
import type { Fence } from '../../protocol/fence.js';
import type { ResultOf } from '../../protocol/operations.js';
import type { ArgumentKind, ArgumentSpec, FlagSpec, MessageArgument } from '../grammar/word.js';
import { getCommandDefinition, getSupportedFlags, type ParsedCommand } from '../grammar/words.js';
import type { Call } from './call.js';

/** Is there anything of that name? */
type Find = (name: string, cluster: Cluster, options: CallOptions) => Promise<boolean>;

const FINDS = {
  async queue(name, cluster, options) {
    const asking = { ...options, group: cluster.groupOf(name) };
    const { value } = await cluster.read('queue.list', [name, '', QUEUES_MAX], asking);
    return (value as ResultOf<'queue.list'>).some(([queue]) => queue === name);
  },
  key: async (name, cluster, options) =>
    (await cluster.read('line.find', [], { ...options, queue: name })).value !== null,
  lock: async (name, cluster, options) => (await cluster.read('lock.find', [name], options)).value !== null,
  semaphore: async (name, cluster, options) => (await cluster.read('sem.find', [name], options)).value !== null,
  file: async (name, cluster, options) => (await cluster.files.versions(name, options)).length > 0,
} satisfies Record<string, Find>;

/** A name is taken for a pattern there, which others may fit. */
const QUEUES_MAX = 1000;

/** The name that there is of those that look like `name`, else the one in the fewest characters. @throws ConcordError */
export async function storedName(
  kind: keyof typeof FINDS,
  name: string,
  cluster: Cluster,
  options: CallOptions,
): Promise<string> {
  const composed = name.normalize('NFC');
  const spellings = new Set([composed, name, name.normalize('NFD')]);
  if (spellings.size === 1) return name;
  // A permission usually covers only one spelling.
  let permitted: string | undefined;
  for (const spelling of spellings) {
    try {
      if (await FINDS[kind](spelling, cluster, options)) return spelling;
      permitted ??= spelling;
    } catch (error) {
      if (!(error instanceof ConcordError) || error.code !== 'FORBIDDEN') throw error;
    }
  }
  return permitted ?? composed;
}

/** The command with the names that there are. @throws ConcordError */
export async function withStoredNames<C extends ParsedCommand>(command: C, call: Call): Promise<C> {
  const { line, arguments: args, flags } = command;
  // Nearly always: nothing in it has two spellings.
  if (line.normalize('NFC') === line && line.normalize('NFD') === line) return command;
  const { fence: _, ...options } = call.asking(call.node);
  const named = async (kind: keyof typeof FINDS, name: string) => storedName(kind, name, await call.cluster(), options);
  const word = getCommandDefinition(command.word);
  return {
    ...command,
    arguments: await replaced(args, word.arguments, named),
    flags: await replaced(flags, getSupportedFlags(word), named),
  };
}

type Named = (kind: keyof typeof FINDS, name: string) => Promise<string>;

async function replaced<T extends object>(
  given: T,
  wanted: readonly (ArgumentSpec | FlagSpec)[],
  named: Named,
): Promise<T> {
  const entries = Object.entries(given).map(async ([name, value]) => {
    const kind = wanted.find((one) => one.name === name)?.kind;
    return [name, kind === undefined || value === undefined ? value : await renamed(kind, value, named)] as const;
  });
  return Object.fromEntries(await Promise.all(entries)) as T;
}

async function renamed(kind: ArgumentKind, value: unknown, named: Named): Promise<unknown> {
  const inQueue = async <T extends { readonly queue: string }>(one: T) => ({
    ...one,
    queue: await named('queue', one.queue),
  });
  switch (kind) {
    case 'queue':
    case 'key':
    case 'lock':
    case 'semaphore':
    case 'file':
      return named(kind, value as string);
    case 'locks':
      return Promise.all((value as readonly string[]).map((name) => named('lock', name)));
    case 'fence':
      return { ...(value as Fence), lock: await named('lock', (value as Fence).lock) };
    case 'receipt':
    case 'message':
      return inQueue(value as DeliveryReceipt | MessageArgument);
    case 'receipts':
      return Promise.all((value as readonly DeliveryReceipt[]).map(inQueue));
    default:
      return value;
  }
}
