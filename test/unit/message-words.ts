/** Words for tests of the store of messages: many messages, each with a body that tells which it is. */
import { MessageStore } from '../../node/services/messages/messages.js';
import { FakeMessageStateStore } from './message-store-rows.js';

/** A store over a state store, with words to fill and to empty its queues. */
export function createMessageStore() {
  const stateStore = new FakeMessageStateStore();
  const open = () => new MessageStore(stateStore.read);
  return { stateStore, open, store: open() };
}

/** Appends messages first .. last, of so many bytes each. */
export function fill(store: MessageStore, first: number, last: number, bytes: number, queue = 'jobs'): void {
  for (let id = first; id <= last; id++) store.getOrCreate(queue).append(id, bodyOf(id, bytes));
}

/** Takes so many from the front, and looks at each. */
export function drain(store: MessageStore, count: number, bytes: number, queue = 'jobs'): void {
  for (let i = 0; i < count; i++) {
    const first = store.getOrCreate(queue).firstReady();
    if (first === undefined) throw new Error(`${queue} is empty after ${i} messages`);
    if (!first.body.equals(bodyOf(first.id, bytes))) throw new Error(`message ${first.id} has an unexpected body`);
    store.getOrCreate(queue).remove(first.id);
  }
}

/** The body of this message. */
export function bodyOf(id: number, bytes: number): Buffer {
  return Buffer.alloc(bytes, `${id};`);
}
