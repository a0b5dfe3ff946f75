/** Tests the overlap policy and the start and end times in the CLI and, through it, in the client library. */
import { expect } from 'chai';
import { encode } from '../../../../../protocol/encoding/codec.js';
import {
  createCommandContext,
  FakeCluster,
  type RecordedRequest,
  runForErrorCode,
  runForResult,
} from '../../../../support/tui/command-fakes.js';

const [START, END] = ['2090-01-01T08:00:00.000Z', '2090-01-02T03:00:00.000Z'];

describe('schedule options', () => {
  it('sends --overlap, --start and --end, and previews only the runs between start and end', async () => {
    const cluster = new FakeCluster({ 'schedule.set': true });
    const line = `schedule jobs s 1 --cron "0 3,9 * * *" --overlap skip --start 2090-01-01T09:00+01:00 --end ${END}`;
    expect(await runForResult(createCommandContext(cluster), line)).to.deep.include({
      next: ['2090-01-01T09:00:00Z', '2090-01-02T03:00:00Z'],
    });
    expect(cluster.requests[0]?.argument).to.deep.equal([
      ['s', encode(1), 4, '0 3,9 * * *', '', 0, false],
      true,
      Date.parse(START),
      Date.parse(END),
    ]);
  });

  it('lists the state, the skipped runs, the start and the end', async () => {
    const row = [
      's',
      encode(1),
      4,
      '',
      '',
      1000,
      false,
      null,
      '',
      'ended',
      true,
      Date.parse(START),
      Date.parse(END),
      7,
      3,
    ];
    const cluster = new FakeCluster({
      'schedule.list': ({ argument }: RecordedRequest) => ((argument as [string])[0] === '' ? [row] : []),
    });
    const [listed] = (await runForResult(createCommandContext(cluster), 'schedules jobs')) as object[];
    expect(listed).to.include({ state: 'ended', overlap: 'skip', skipped: 3, start: START, end: END });
    expect((await cluster.queue('jobs').schedules())[0]).to.deep.include({ lastJobId: 7, end_at: new Date(END) });
  });

  it('rejects a CLI time that is not ISO 8601, has no offset, or does not exist', async () => {
    const context = createCommandContext(new FakeCluster());
    for (const time of ['tomorrow', '2090-01-01T08:00', '2090-02-30T08:00Z', '2090-13-01T08:00Z'])
      expect(await runForErrorCode(context, `schedule jobs s 1 --every 1m --end ${time}`), time).to.equal('USAGE');
  });

  it('rejects an invalid time or overlap policy in the library without sending a command', async () => {
    const cluster = new FakeCluster();
    for (const option of [{ end_at: 3_800_000_000 }, { start_at: new Date('') }, { end_at: END }, { overlap: true }]) {
      const error = await cluster
        .queue('jobs')
        .schedule('s', 1, { every_ms: 1000, ...(option as object) })
        .catch((error) => error);
      expect(error).to.include({ code: 'INVALID' });
    }
    expect(cluster.requests).to.deep.equal([]);
  });
});
