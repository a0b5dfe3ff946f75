/** Valid hello and welcome messages for connection tests, with optional overrides. */
import { LIMITS } from '../../../protocol/limits.js';
import { type MessageOf, PROTOCOL_VERSION } from '../../../protocol/wire/messages.js';

/** The address on which the test node listens. */
export const ADDRESS = 'n1:7101';

/** Builds a valid hello from a client. */
export function hello(overrides: Partial<MessageOf<'hello'>> = {}): MessageOf<'hello'> {
  return {
    kind: 'hello',
    protocol: PROTOCOL_VERSION,
    cluster: '',
    role: 'client',
    id: 'tester',
    incarnation: '',
    bootstrapped: false,
    address: '',
    features: [],
    auth: Buffer.alloc(0),
    recorded: '',
    as_of: 0,
    to: '',
    ...overrides,
  };
}

/** Builds a valid welcome from node n1. */
export function welcome(overrides: Partial<MessageOf<'welcome'>> = {}): MessageOf<'welcome'> {
  return {
    kind: 'welcome',
    protocol: PROTOCOL_VERSION,
    cluster: 'test',
    id: 'n1',
    incarnation: 'i1',
    bootstrapped: true,
    address: ADDRESS,
    features: [],
    frame_bytes_max: LIMITS.frame_bytes_max,
    recorded: '',
    ...overrides,
  };
}
