/** Rewords an error from the library or a node in the terms of the command that the user typed. */
import { cliNameOf } from '../../../protocol/schema/services/queue-settings.js';
import type { ArgumentKind } from '../../syntax/command-spec.js';
import { formatName } from '../../syntax/format-value.js';
import { getCommandDefinition, type ParsedCommand } from '../parser/command-lookup.js';
import type { ReplyError } from './reply.js';

const LIBRARY_NAME = /`?\b([a-z]+(?:_[a-z]+)+)\b`?/g;

export function rewordError(error: ReplyError, command: ParsedCommand): ReplyError {
  const names: Readonly<Record<string, string | undefined>> = { COMMAND: command.word, ...findNames(command) };
  const hint = error.hint.replace(/`[^`]+`/g, (suggestion) =>
    suggestion.replace(/\b[A-Z]+\b/g, (placeholder) => {
      const name = names[placeholder];
      return name === undefined ? placeholder : formatName(name);
    }),
  );
  return {
    ...error,
    hint,
    message: error.code === 'INVALID' ? replaceOptionNames(error.message, command) : error.message,
  };
}

/** Replaces a name such as `backoff_ms` by the command's flag. A name that the user typed is data, and stays. */
function replaceOptionNames(message: string, { word, line }: ParsedCommand): string {
  const { flags } = getCommandDefinition(word);
  return message.replace(LIBRARY_NAME, (text, name: string) => {
    const flagName = cliNameOf(name.replace(/_at$/, ''));
    return !line.includes(name) && flags.some((flag) => flag.name === flagName) ? `--${flagName}` : text;
  });
}

/** Returns the names in a command, by the placeholder that stands for them in a hint. */
function findNames({ word, arguments: args, node }: ParsedCommand): Readonly<Record<string, string | undefined>> {
  type Named = { readonly queue?: string };
  const { receipt, receipts } = args as { receipt?: Named; receipts?: readonly Named[] };
  const nameOf = (...kinds: ArgumentKind[]) => {
    const argument = getCommandDefinition(word).arguments.find(({ kind }) => kinds.includes(kind));
    const [name] = [(args as Readonly<Record<string, unknown>>)[argument?.name ?? '']].flat();
    return typeof name === 'string' ? name : undefined;
  };
  return {
    QUEUE: nameOf('queue') ?? (receipt ?? receipts?.[0])?.queue,
    LOCK: nameOf('lock', 'locks'),
    SEMAPHORE: nameOf('semaphore'),
    PATH: nameOf('file'),
    NODE: node ?? nameOf('node'),
  };
}
