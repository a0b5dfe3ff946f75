/** Random arguments rarely combine job features, so this test runs producers and workers that use several at once. */
import { expect } from 'chai';
import { runJobMix } from '../job-mix.js';

describe('a replica that is rebuilt while jobs combine several features', () => {
  it('matches a replica that only replays the log', () => {
    const observed = new Set(Array.from({ length: 24 }, (_, seed) => [...runJobMix(seed)]).flat());
    expect([...observed]).to.include.members([
      ...['ready', 'delayed', 'blocked', 'taken', 'dead'],
      ...['event progress', 'event completed', 'event failed', 'event dead'],
      ...['queue.rerun', 'queue.clean', 'queue.lookup', 'queue.emit', 'queue.follow', 'queue.erase_events'],
      ...['cause paused', 'cause rate', 'cause busy', 'cause delayed', 'cause group', 'cause children'],
      ...['waiting worker', 'busy worker', 'sessionless'],
    ]);
  });
});
