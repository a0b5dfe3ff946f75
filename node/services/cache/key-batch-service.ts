/** Handles `line.batch`: passes each write to the arbiter, and combines their outcomes into one result. */
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import { KEY_NAMING } from '../../../protocol/schema/services/cache.js';
import {
  findBatchableWrite,
  KEY_BATCH_SERVICE,
  toMemberSequence,
} from '../../../protocol/schema/services/key-batches.js';
import { decodeBatch, VOID_COMMAND } from '../../../protocol/schema/services/queues/queue-batches.js';
import { combineOutcomes, NO_SUCH_NAME, NOT_BATCHABLE, rejectOversized, voidOutcomeOf } from '../../engine/batches.js';
import { hasBudget } from '../../engine/entry-budget.js';
import { rejectMalformed } from '../../engine/operation-dispatcher.js';
import {
  type ArgumentReaders,
  type Command,
  type CommandPart,
  type Effects,
  type GroupService,
  type Handlers,
  type Outcome,
  type Position,
  rejection,
} from '../../engine/service.js';
import type { LineArbiter } from './line-arbiter.js';
import { decodeLineRequest } from './line-request.js';

const INVALID_KEY = rejection('INVALID', KEY_NAMING.rule);
const MALFORMED_WRITE = rejectMalformed('a command of line.batch');

export class KeyBatchService implements GroupService<typeof KEY_BATCH_SERVICE> {
  readonly declaration = KEY_BATCH_SERVICE;
  readonly readers: ArgumentReaders<typeof KEY_BATCH_SERVICE> = { 'line.batch': readKeyBatch };
  readonly handlers: Handlers<typeof KEY_BATCH_SERVICE> = {
    'line.batch': (argument, command, at, effects) =>
      rejectOversized(command) ?? combineOutcomes(this.#runAll(argument, command, at, effects)),
  };
  readonly #arbiter: LineArbiter;

  constructor(arbiter: LineArbiter) {
    this.#arbiter = arbiter;
  }

  #runAll({ keys, commands }: FieldsOf<'line.batch'>, batch: Command, at: Position, effects: Effects): CommandPart[] {
    const { session } = batch;
    const run = (name: string | undefined, operation: number, body: Buffer, position: number): Outcome => {
      if (operation === VOID_COMMAND.operation) return voidOutcomeOf(body);
      const declared = findBatchableWrite(operation);
      if (declared === undefined || declared.since > at.rulesVersion) return NOT_BATCHABLE;
      if (name === undefined) return NO_SUCH_NAME;
      if (!KEY_NAMING.isValid(name)) return INVALID_KEY;
      const command: Command = { session, lane: toMemberSequence(batch.lane, position), operation, name, body };
      const request = decodeLineRequest(command);
      if (request === undefined) return MALFORMED_WRITE;
      if (!hasBudget(at, position)) return this.#arbiter.defer(command, at, effects);
      return this.#arbiter.request(request, command, at, effects);
    };
    return commands.map(([key, operation, body], position) => ({
      operation,
      outcome: run(keys[key], operation, body, position),
    }));
  }
}

function readKeyBatch(body: Buffer): FieldsOf<'line.batch'> | undefined {
  const batch = decodeBatch(body);
  const { value: writes_max } = KEY_BATCH_SERVICE.limits.batch_writes_max;
  if (batch === undefined || Math.max(batch.queues.length, batch.commands.length) > writes_max) return undefined;
  return { keys: batch.queues, commands: batch.commands };
}
