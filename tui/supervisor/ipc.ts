/**
 * The IPC protocol between CLI processes and the supervisor: one JSON object per line. The CLI sends 'hello', and the
 * supervisor responds with 'welcome', or with 'refused' and closes. Each later request ('order', 'add', 'forget') gets
 * 'done' or 'failed'. The supervisor also pushes the states of all nodes after each change.
 */
import type { Socket } from 'node:net';
import type { Readable } from 'node:stream';
import { type Field, FieldError, type FieldValue, flag, text, u32 } from '../../protocol/encoding/fields.js';
import { ConcordError, type ErrorCode, type ErrorDetails } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import { type LocalNode, NODE_ACTIONS, type NodeAction } from './types.js';

/** The supervisor rejects a CLI process that uses another IPC protocol version. */
export const IPC_VERSION = 2;

export type CliMessage =
  /** The first message. `stay` keeps the nodes running after the last CLI process has detached. */
  | { readonly type: 'hello'; readonly version: number; readonly stay: boolean }
  | { readonly type: 'order'; readonly id: number; readonly verb: NodeAction; readonly node: string }
  | { readonly type: 'add'; readonly id: number; readonly node: string; readonly address: string }
  | { readonly type: 'forget'; readonly id: number; readonly node: string }
  /** The CLI detaches. The supervisor disconnects it; if it is the last CLI, only after the nodes have stopped. */
  | { readonly type: 'leave' };

export type SupervisorMessage =
  | {
      readonly type: 'welcome';
      readonly version: number;
      readonly cluster: string;
      readonly nodes: readonly LocalNode[];
      /** True if the nodes stop when this CLI process detaches. Older supervisors omit it. */
      readonly last?: boolean;
    }
  | { readonly type: 'refused'; readonly error: SerializedError }
  | { readonly type: 'nodes'; readonly nodes: readonly LocalNode[]; readonly last?: boolean }
  | { readonly type: 'done'; readonly id: number; readonly node: LocalNode }
  | { readonly type: 'failed'; readonly id: number; readonly error: SerializedError };

export interface SerializedError {
  readonly code: ErrorCode;
  readonly message: string;
  readonly definite: boolean;
  readonly details: ErrorDetails;
}

/** An unexpected error becomes an INTERNAL error whose message is the stack trace. */
export function serializeError(error: unknown): SerializedError {
  const concordError =
    error instanceof ConcordError ? error : new ConcordError('INTERNAL', (error as Error)?.stack ?? String(error));
  const { code, message, definite, details } = concordError;
  return { code, message, definite, details };
}

const nodeActionField: Field<NodeAction> = {
  typeName: `one of ${NODE_ACTIONS.join(', ')}`,
  check(value) {
    const action = NODE_ACTIONS.find((candidate) => candidate === value);
    if (action === undefined) throw new FieldError(`expected ${this.typeName}`);
    return action;
  },
};

const nodeIdField = text(LIMITS.id_length_max);

const CLI_MESSAGES = {
  hello: { version: u32, stay: flag },
  order: { id: u32, verb: nodeActionField, node: nodeIdField },
  add: { id: u32, node: nodeIdField, address: text(LIMITS.address_length_max) },
  forget: { id: u32, node: nodeIdField },
  leave: {},
} as const;

/** @throws FieldError if the value is not a valid message from a CLI process */
export function parseCliMessage(value: unknown): CliMessage {
  const type = value instanceof Object && 'type' in value ? value.type : undefined;
  const knownType = Object.keys(CLI_MESSAGES).find((candidate) => candidate === type) as
    | keyof typeof CLI_MESSAGES
    | undefined;
  if (knownType === undefined) throw new FieldError(`expected one of ${Object.keys(CLI_MESSAGES).join(', ')}`);
  return { type: knownType, ...checkFields(CLI_MESSAGES[knownType], Object(value)) } as CliMessage;
}

function checkFields<F extends Record<string, Field<unknown>>>(fields: F, value: Record<string, unknown>) {
  const entries = Object.entries(fields).map(([name, field]) => [name, field.check(value[name])]);
  return Object.fromEntries(entries) as { [K in keyof F]: FieldValue<F[K]> };
}

import split2 from 'split2';

/** An IPC message with more characters is rejected, and its connection is closed. */
const LINE_LENGTH_MAX = 65_536;

/** Calls `onValue` for each JSON line. After an overlong or invalid line, calls `onError` once and stops reading. */
export function readJsonLines(
  stream: Readable,
  onValue: (value: unknown) => void,
  onError: (reason: string) => void,
): void {
  const lines = split2({ maxLength: LINE_LENGTH_MAX });
  const fail = (reason: string) => {
    stream.unpipe(lines);
    lines.destroy();
    onError(reason);
  };
  lines.on('error', () => fail(`a line longer than ${LINE_LENGTH_MAX} characters`));
  lines.on('data', (line: string) => {
    if (line === '') return;
    let value: unknown;
    try {
      value = JSON.parse(line);
    } catch {
      fail('a line that is not valid JSON');
      return;
    }
    onValue(value);
  });
  stream.pipe(lines);
}

export function writeJsonLine(socket: Socket, message: object): void {
  if (socket.writable) socket.write(`${JSON.stringify(message)}\n`);
}

export function deserializeError({ code, message, definite, details }: SerializedError): ConcordError {
  return new ConcordError(code, message, { definite, details });
}
