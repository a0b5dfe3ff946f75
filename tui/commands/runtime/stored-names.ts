/**
 * Resolves typed names to their stored Unicode normalization. An é can be one character (NFC), or an e plus an accent
 * (NFD, as in macOS file names). Both look alike, so a user who types either means the name that exists.
 */
import { readQueuePage } from '../../../protocol/client/admin/queue-pages.js';
import type { CallOptions, Cluster } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { Fence } from '../../../protocol/schema/fence.js';
import type { DeliveryReceipt } from '../../../protocol/schema/receipt.js';
import type { CommandCall } from '../../connection/command-call.js';
import {
  type ArgumentKind,
  type ArgumentSpec,
  type FlagSpec,
  type MessageArgument,
  resolveArgument,
} from '../../syntax/command-spec.js';
import { isFolder } from '../definitions/files/folders/remote-folder.js';
import { getCommandDefinition, getSupportedFlags, type ParsedCommand } from '../parser/command-lookup.js';

type ExistenceCheck = (name: string, cluster: Cluster, options: CallOptions) => Promise<boolean>;

const EXISTENCE_CHECKS = {
  async queue(name, cluster, options) {
    const page = { group: cluster.groupOf(name), glob: name, after: '', n: MATCHING_QUEUES_MAX };
    return (await readQueuePage(cluster, page, options)).some((queue) => queue.name === name);
  },
  key: async (name, cluster, options) =>
    (await cluster.read('line.find', [], { ...options, queue: name })).value !== null,
  lock: async (name, cluster, options) => (await cluster.read('lock.find', [name], options)).value !== null,
  semaphore: async (name, cluster, options) => (await cluster.read('sem.find', [name], options)).value !== null,
  file: async (name, cluster, options) => (await cluster.files.versions(name, options)).length > 0,
  folder: async (name, { files }, options) =>
    (await isFolder(files, name, options)) || (await isFolder(files, name, { ...options, removed: true })),
} satisfies Record<string, ExistenceCheck>;

/** The check whether a queue exists uses its name as a glob, which can match many other queues. */
const MATCHING_QUEUES_MAX = 1000;

/** Returns `name` if it exists, or else its Unicode normalization that exists, or else the composed one. @throws ConcordError */
export async function findStoredUnicodeForm(
  kind: keyof typeof EXISTENCE_CHECKS,
  name: string,
  cluster: Cluster,
  options: CallOptions,
): Promise<string> {
  const composed = name.normalize('NFC');
  const variants = new Set([name, composed, name.normalize('NFD')]);
  if (variants.size === 1) return name;
  // The first normalization that the user may access. A permission usually covers only one of them.
  let permitted: string | undefined;
  for (const variant of variants) {
    try {
      if (await EXISTENCE_CHECKS[kind](variant, cluster, options)) return variant;
      if (permitted === undefined || variant === composed) permitted = variant;
    } catch (error) {
      if (!(error instanceof ConcordError) || error.code !== 'FORBIDDEN') throw error;
    }
  }
  return permitted ?? composed;
}

/** Replaces each name in the command with its stored normalization. @throws ConcordError */
export async function withStoredUnicodeForms<C extends ParsedCommand>(command: C, call: CommandCall): Promise<C> {
  const { line, arguments: args, flags } = command;
  // Fast path: the line is identical in NFC and NFD, so no name is ambiguous.
  if (line.normalize('NFC') === line && line.normalize('NFD') === line) return command;
  const { fence: _, ...options } = call.callOptions(call.node);
  const resolveName = async (kind: keyof typeof EXISTENCE_CHECKS, name: string) =>
    findStoredUnicodeForm(kind, name, await call.cluster(), options);
  const definition = getCommandDefinition(command.word);
  return {
    ...command,
    arguments: await resolveNames(
      args,
      definition.arguments.map((argument) => resolveArgument(argument, flags)),
      resolveName,
    ),
    flags: await resolveNames(flags, getSupportedFlags(definition), resolveName),
  };
}

type NameResolver = (kind: keyof typeof EXISTENCE_CHECKS, name: string) => Promise<string>;

async function resolveNames<T extends object>(
  values: T,
  parameters: readonly (ArgumentSpec | FlagSpec)[],
  resolveName: NameResolver,
): Promise<T> {
  const entries = Object.entries(values).map(async ([name, value]) => {
    const kind = parameters.find((parameter) => parameter.name === name)?.kind;
    return [
      name,
      kind === undefined || value === undefined ? value : await resolveValue(kind, value, resolveName),
    ] as const;
  });
  return Object.fromEntries(await Promise.all(entries)) as T;
}

async function resolveValue(kind: ArgumentKind, value: unknown, resolveName: NameResolver): Promise<unknown> {
  const resolveQueue = async <T extends { readonly queue: string }>(item: T) => ({
    ...item,
    queue: await resolveName('queue', item.queue),
  });
  switch (kind) {
    case 'queue':
    case 'key':
    case 'lock':
    case 'semaphore':
    case 'file':
    case 'folder':
      return resolveName(kind, value as string);
    case 'locks':
      return Promise.all((value as readonly string[]).map((name) => resolveName('lock', name)));
    case 'fence':
      return { ...(value as Fence), lock: await resolveName('lock', (value as Fence).lock) };
    case 'receipt':
    case 'message':
      return resolveQueue(value as DeliveryReceipt | MessageArgument);
    case 'receipts':
      return Promise.all((value as readonly DeliveryReceipt[]).map(resolveQueue));
    default:
      return value;
  }
}
