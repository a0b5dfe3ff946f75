/** Helpers that fill and drain a message store. Each body is derived from the message's ID. */
import { MessageStore } from '../../../node/services/messages/message-store.js';
import { FakeMessageStateStore } from './fake-message-state-store.js';

/** Creates a message store backed by a fake state store. `open` creates another store on the same state store. */
export function createMessageStore() {
  const stateStore = new FakeMessageStateStore();
  const open = () => new MessageStore(stateStore.read);
  return { stateStore, open, store: open() };
}

/** Appends the messages with IDs `first` to `last`, each with a body of `bytes` bytes. */
export function appendMessages(store: MessageStore, first: number, last: number, bytes: number, queue = 'jobs'): void {
  for (let id = first; id <= last; id++) store.getOrCreate(queue).append(id, bodyOf(id, bytes));
}

/** Removes `count` messages from the front of the queue, and verifies each body. */
export function removeAndVerify(store: MessageStore, count: number, bytes: number, queue = 'jobs'): void {
  for (let i = 0; i < count; i++) {
    const first = store.getOrCreate(queue).firstReady();
    if (first === undefined) throw new Error(`${queue} is empty after ${i} messages`);
    if (!first.body.equals(bodyOf(first.id, bytes))) throw new Error(`message ${first.id} has an unexpected body`);
    store.getOrCreate(queue).remove(first.id);
  }
}

export function bodyOf(id: number, bytes: number): Buffer {
  return Buffer.alloc(bytes, `${id};`);
}
