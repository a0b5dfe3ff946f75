/** Observes the response to one request. */
import type { Message } from '../../protocol/messages.js';
import type { Client } from './client.js';

/**
 * Wraps `client` for one request, and calls `observe` before the response is sent. Matching by correlation number
 * instead would let a client substitute the response of another request that has the same number.
 */
export function onAnswer(client: Client, observe: (response: Message) => void): Client {
  const answer = (response: Message) => {
    observe(response);
    client.answer(response);
  };
  return new Proxy(client, {
    get(target, name) {
      const member: unknown = name === 'answer' ? answer : Reflect.get(target, name);
      // Private fields are only reachable through the connection itself.
      return typeof member === 'function' ? member.bind(target) : member;
    },
  });
}
