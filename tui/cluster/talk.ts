/**
 * What terminals and their keeper say to each other, one JSON object a line. A terminal starts with `hello`; the keeper answers
 * `welcome`, or `refused` and closes. Then orders (`order`, `add`, `forget`), each answered by `done` or `failed`, and the states of all nodes at each change.
 */
import type { Socket } from 'node:net';
import type { Readable } from 'node:stream';
import { ConcordError, type ErrorCode, type ErrorDetails } from '../../protocol/errors.js';
import { type Field, FieldError, type FieldValue, flag, text, u32 } from '../../protocol/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import { type LocalNode, NODE_ACTIONS, type NodeAction } from './types.js';

/** Version of this talk. A keeper refuses terminals of another one. */
export const IPC_VERSION = 2;

/** What a terminal says. */
export type CliMessage =
  /** First. `stay`: keep the nodes running when the last terminal has left. */
  | { readonly type: 'hello'; readonly version: number; readonly stay: boolean }
  | { readonly type: 'order'; readonly id: number; readonly verb: NodeAction; readonly node: string }
  | { readonly type: 'add'; readonly id: number; readonly node: string; readonly address: string }
  | { readonly type: 'forget'; readonly id: number; readonly node: string }
  /** Last. The keeper closes the connection; for the last terminal once all nodes have stopped. */
  | { readonly type: 'leave' };

/** What the keeper says. */
export type SupervisorMessage =
  | {
      readonly type: 'welcome';
      readonly version: number;
      readonly cluster: string;
      readonly nodes: readonly LocalNode[];
      /** The nodes stop when this terminal leaves. Keepers of earlier versions do not say it. */
      readonly last?: boolean;
    }
  | { readonly type: 'refused'; readonly error: SerializedError }
  | { readonly type: 'nodes'; readonly nodes: readonly LocalNode[]; readonly last?: boolean }
  | { readonly type: 'done'; readonly id: number; readonly node: LocalNode }
  | { readonly type: 'failed'; readonly id: number; readonly error: SerializedError };

/** An error of the catalogue as it travels. */
export interface SerializedError {
  readonly code: ErrorCode;
  readonly message: string;
  readonly definite: boolean;
  readonly details: ErrorDetails;
}

/** The travelling form of an error. One that nobody foresaw is told with its stack. */
export function serializeError(error: unknown): SerializedError {
  const concordError =
    error instanceof ConcordError ? error : new ConcordError('INTERNAL', (error as Error)?.stack ?? String(error));
  const { code, message, definite, details } = concordError;
  return { code, message, definite, details };
}

const verb: Field<NodeAction> = {
  typeName: `one of ${NODE_ACTIONS.join(', ')}`,
  check(value) {
    const action = NODE_ACTIONS.find((candidate) => candidate === value);
    if (action === undefined) throw new FieldError(`expected ${this.typeName}`);
    return action;
  },
};

const node = text(LIMITS.id_length_max);

const MESSAGES = {
  hello: { version: u32, stay: flag },
  order: { id: u32, verb, node },
  add: { id: u32, node, address: text(LIMITS.address_length_max) },
  forget: { id: u32, node },
  leave: {},
} as const;

/** A terminal's message, checked. @throws FieldError */
export function parseCliMessage(value: unknown): CliMessage {
  const type = value instanceof Object && 'type' in value ? value.type : undefined;
  const knownType = Object.keys(MESSAGES).find((candidate) => candidate === type) as keyof typeof MESSAGES | undefined;
  if (knownType === undefined) throw new FieldError(`expected one of ${Object.keys(MESSAGES).join(', ')}`);
  return { type: knownType, ...checkFields(MESSAGES[knownType], Object(value)) } as CliMessage;
}

function checkFields<F extends Record<string, Field<unknown>>>(fields: F, value: Record<string, unknown>) {
  const entries = Object.entries(fields).map(([name, field]) => [name, field.check(value[name])]);
  return Object.fromEntries(entries) as { [K in keyof F]: FieldValue<F[K]> };
}

import split2 from 'split2';

/** A longer line is refused, and its connection closed. */
const LINE_LENGTH_MAX = 65_536;

/**
 * Calls `received` with each JSON line from a terminal, a keeper or a node that reports its readiness. A line that is
 * too long or is not JSON causes one call of `broken`, and nothing follows.
 */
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

/** Sends a message as one line. */
export function writeJsonLine(socket: Socket, message: object): void {
  if (socket.writable) socket.write(`${JSON.stringify(message)}\n`);
}

/** The error that was spoken. */
export function deserializeError({ code, message, definite, details }: SerializedError): ConcordError {
  return new ConcordError(code, message, { definite, details });
}
