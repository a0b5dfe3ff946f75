/** Tests how the library validates and encodes the retry options of a job. */
import { expect } from 'chai';
import { encodeJobOptions } from '../../../../../protocol/client/queues/job-options.js';
import { QUEUE_OPTION_NAMES } from '../../../../../protocol/client/queues/options.js';

describe('the retry options of a job in the client library', () => {
  it('sends options that are 0 or equal a default, and omits those that are absent', () => {
    const options = { max_deliver: 5, backoff_ms: 0, backoff: null, jitter_percent: undefined };
    expect(encodeJobOptions(options as never)).to.deep.equal(Object.entries({ max_deliver: 5, backoff_ms: 0 }));
  });

  const invalidOptions: [object, string][] = [
    [
      { backoff: { type: 'exponential', delay: 2000, jitter: 0.3 } },
      "use { backoff: 'exponential', backoff_ms: 2000, jitter_percent: 30 }",
    ],
    [{ backoff: 5000 }, "use { backoff: 'fixed', backoff_ms: 5000, jitter_percent: 0 }"],
    [{ backoff: 'linear' }, '`backoff` must be exponential or fixed, got "linear"'],
    [{ jitter_percent: 0.5 }, '`jitter_percent` must be an integer from 0 to 100, got 0.5'],
    [{ max_deliver: 256 }, '`max_deliver` must be an integer from 0 to 255, got 256'],
    [{ backoff_ms: -1 }, 'backoff_ms'],
  ];
  for (const [options, message] of invalidOptions)
    it(`rejects ${JSON.stringify(options)} and explains why`, () => {
      expect(() => encodeJobOptions(options))
        .to.throw(message)
        .that.includes({ code: 'INVALID' });
    });

  it("suggests `max_deliver` for BullMQ's `attempts` in a job that an ack produces", () => {
    expect(() => QUEUE_OPTION_NAMES.followUp.check({ attempts: 3 })).to.throw('use max_deliver');
  });
});
