/** Describes the steps of a drill in sentences. */
import type { ParsedCommand } from '../../commands/parser/command-lookup.js';
import type { Reply } from '../../commands/runtime/reply.js';
import { isStoredValue, summarizeReply } from '../../commands/runtime/reply-presentation.js';
import { pluralize } from '../../format/format.js';
import { summarizeAvoidance } from '../../health/avoided-members.js';
import type { GroupRow, NodeRow } from '../../health/status-rows.js';
import { formatName } from '../../syntax/format-value.js';
import { formatList } from '../../syntax/names.js';
import type { StepReply } from '../batch/step-result.js';
import { type ClusterObservation, stateOf } from './drill-cluster.js';
import { isFault, listOtherSide, listTargets } from './fault-commands.js';
import { RESOURCE_NAME } from './load.js';
import type { ResolvedCommand } from './node-words.js';

/** Describes the reply to a step that has passed. Returns '' if the reply speaks for itself, as a stored value does. */
export function describeReply(reply: StepReply): string {
  const { sentence, error, parsed, result, group } = reply;
  if (sentence !== undefined) return sentence;
  // The step expects its error.
  if (error !== null) return error.code === 'ALREADY' ? error.message : `failed as the step expects: ${error.message}`;
  if (isStoredValue(reply) && reply.found !== false) return '';
  switch (parsed?.word) {
    case 'groups':
      return (result as readonly GroupRow[])
        .map((row) =>
          row.leader ? `${row.leader} leads ${row.group} in term ${row.term}` : `${row.group} has no leader`,
        )
        .join('; ');
    case 'node': {
      const { id, state, role, term, avoided } = result as NodeRow;
      const condition = avoided ? `${state} but ${summarizeAvoidance(avoided)}` : state;
      return `${id} is ${condition}${term === null ? '' : `, as ${role} of ${group} in term ${term}`}`;
    }
    case 'nodes': {
      const rows = result as readonly NodeRow[];
      return `${rows.filter(({ state }) => state === 'up').length} of ${pluralize(rows.length, 'node')} are up`;
    }
    case 'transfer':
      return parsed.flags.all ? `${parsed.arguments.node} leads every group in which it votes` : summarizeReply(reply);
    default:
      return summarizeReply(reply);
  }
}

/** Describes a successful fault or repair, with the part that its node had in `group` `before` the command. */
export function describeFaultStep(
  { commands, idsByWord }: ResolvedCommand,
  reply: Reply,
  before: ClusterObservation,
  group: string,
): string {
  const command = commands[0] as ParsedCommand;
  const ids = commands.flatMap(listTargets);
  const [node = ''] = ids;
  const role = stateOf(before, node)?.groups[group]?.role;
  const part = idsByWord.has('owner')
    ? `the owner of the key ${RESOURCE_NAME}`
    : role === 'leader' || role === 'follower'
      ? `${role === 'leader' ? 'the' : 'a'} ${role} of ${group}`
      : '';
  const names = formatList(ids);
  const nodes = ids.length === 1 && part !== '' && isFault(command) ? `${node} (${part})` : names;
  switch (command.word) {
    case 'kill':
      return `killed ${nodes}`;
    case 'stop':
      return `stopped ${nodes}`;
    case 'restart':
      return `restarted ${nodes}${ids.length > 1 ? ', one at a time' : ''}`;
    case 'pause':
      return `paused ${nodes}`;
    case 'start':
      return `started ${nodes}`;
    case 'resume':
      return `resumed ${nodes}`;
    case 'partition': {
      if (command.flags.client !== undefined)
        return `cut client ${formatName(command.flags.client)} off from all nodes`;
      const others = formatList(listOtherSide(command, before));
      return command.flags['one-way']
        ? `cut the messages from ${nodes} to ${others}`
        : `cut ${nodes} off from ${others}`;
    }
    case 'slow': {
      const subject = command.flags.disk ? 'disk syncs' : 'messages';
      const { time } = command.arguments;
      return time === 0 ? `ended the delay of the ${subject} of ${nodes}` : `slowed the ${subject} of ${nodes}`;
    }
    case 'lose':
      return `${nodes} ${ids.length === 1 ? 'drops' : 'drop'} ${command.arguments.part}% of outgoing messages`;
    case 'fill':
      return `filled the disk of ${nodes}`;
    case 'throw':
      return `made ${command.arguments.operation} throw on ${nodes || 'all nodes'}`;
    case 'heal':
      if (command.flags.client !== undefined)
        return `ended the partition of client ${formatName(command.flags.client)}`;
      return `ended the faults of ${nodes || 'all nodes'}`;
    case 'remove':
      return `removed ${names} from the cluster`;
    default:
      return summarizeReply(reply);
  }
}
