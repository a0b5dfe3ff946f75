/** Rewords an error from the library or a node in the terms of the command that the user typed. */
import { cliNameOf } from '../../../protocol/schema/services/queue-settings.js';
import { formatValue } from '../../syntax/format-value.js';
import { getCommandDefinition, type ParsedCommand } from '../parser/command-lookup.js';
import type { ReplyError } from './reply.js';

const LIBRARY_NAME = /`?\b([a-z]+(?:_[a-z]+)+)\b`?/g;

export function rewordError(error: ReplyError, command: ParsedCommand): ReplyError {
  const queue = findQueue(command);
  const hint = error.hint
    .replace('`help COMMAND`', `\`help ${command.word}\``)
    .replace('`peek QUEUE`', (text) =>
      queue === undefined ? text : `\`peek ${/^[\w.-]+$/.test(queue) ? queue : formatValue(queue)}\``,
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

function findQueue(command: ParsedCommand): string | undefined {
  type Named = { readonly queue?: string };
  const { queue, receipt, receipts } = command.arguments as Named & { receipt?: Named; receipts?: readonly Named[] };
  return queue ?? (receipt ?? receipts?.[0])?.queue;
}
