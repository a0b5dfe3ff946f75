/** Relates the library options and requests in an error to the command that the user typed. */
import { cliNameOf } from '../../../protocol/schema/services/queues/queue-settings.js';
import { getCommandDefinition, type ParsedCommand } from '../parser/command-lookup.js';
import type { ReplyError } from './reply.js';

const LIBRARY_NAME = /\b[a-z]+(?:_[a-z]+)+\b/g;
const SUBJECT = /^`([a-z]+(?:_[a-z]+)+)`/;

/** Replaces only the option with which the message begins. The rest can quote users' text, so the hint explains it. */
export function rewordError(error: ReplyError, { word, line }: ParsedCommand): ReplyError {
  // `backup` and `compact --purge` begin with the admin request `cache`.
  if (error.code === 'FORBIDDEN') return { ...error, message: error.message.replace(/^cache(?=: user )/, word) };
  if (error.code !== 'INVALID') return error;
  const flagOf = (name: string) => {
    const flagName = cliNameOf(name.replace(/_at$/, ''));
    const isFlag = getCommandDefinition(word).flags.some((flag) => flag.name === flagName);
    // A name that the user typed is data.
    return isFlag && !line.includes(name) ? `--${flagName}` : undefined;
  };
  const message = error.message.replace(SUBJECT, (text, name: string) => flagOf(name) ?? text);
  const others = [...new Set(message.match(LIBRARY_NAME))].filter(flagOf);
  const hint = [...others.map((name) => `Set \`${name}\` with ${flagOf(name)}.`), error.hint].join(' ');
  return { ...error, message, hint };
}
