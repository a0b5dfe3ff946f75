/** The state of the cluster in one sentence: it is true in every second of a failure, and names what mends it. */
import { expect } from 'chai';
import type { Fault } from '../../protocol/node-state.js';
import { summarizeHealth } from '../../tui/session/verdict.js';
import { downEvent, groupState, leaderState, statusEvent, upEvent } from '../terminal/screen-world.js';
import { Watched, watched } from './watched-screen.js';

/** As it stands on the screen. */
function told(screen: Watched): string {
  const { label, texts, command } = summarizeHealth(screen.state);
  return `${label}${texts[0]}${command === '' ? '' : `: ${command}`}`;
}

const local = () => watched().processes(['n1'], ['n2'], ['n3']);

describe('cluster health summary', () => {
  it('tracks each stage of a node failure', () => {
    const screen = local();
    expect(told(screen)).to.equal('AVAILABLE, any one node can fail');
    screen.processes(['n1', 'killed'], ['n2'], ['n3']);
    expect(told(screen)).to.equal('ELECTING new leaders for 2 of 2 groups');
    screen.tell(statusEvent('n2', { c: leaderState('n2', { term: 4 }), s0: leaderState('n2', { term: 8 }) }));
    expect(told(screen)).to.equal('AVAILABLE, but one more failure stops it: start n1');
    screen.processes(['n1', 'killed'], ['n2'], ['n3', 'paused']);
    expect(told(screen)).to.equal('UNAVAILABLE without n1 and n3: start n1');
  });

  it('tolerates a brief leadership transfer, but reports an election after a second without a leader', () => {
    const alone = groupState({ term: 8, leader: '' });
    const screen = local().tell(
      ...['n1', 'n2', 'n3'].map((id) => statusEvent(id, { c: groupState({ term: 3 }), s0: alone })),
    );
    screen.tell(statusEvent('n1', { c: leaderState('n1', { term: 3 }), s0: alone }));
    expect(told(screen)).to.equal('AVAILABLE, any one node can fail');
    expect(told(screen.pass(1000))).to.equal('ELECTING new leaders for 1 of 2 groups');
  });

  it('reports the stages of cluster startup', () => {
    const screen = new Watched();
    expect(told(screen)).to.equal('CONNECTING');
    expect(told(screen.processes(['n1', 'starting'], ['n2', 'starting']))).to.equal('STARTING');
    const alone = groupState({ leader: '', term: 1 });
    screen.processes(['n1'], ['n2']).tell(upEvent('n1'), statusEvent('n1', { c: alone, s0: alone }));
    screen.tell(upEvent('n2'), statusEvent('n2', { c: alone, s0: alone }));
    expect(told(screen)).to.equal('STARTING: electing leaders');
  });

  it('reports a node that is isolated from its peers, even though the TUI can reach it', () => {
    const screen = local().tell(
      statusEvent('n3', { c: groupState({ term: 3, leader: '', commit: 17 }), s0: groupState({ leader: '' }) }),
    );
    screen.pass(2000);
    expect(told(screen)).to.equal('AVAILABLE, but one more failure stops it while n3 is missing');
  });

  it('reports an injected fault', () => {
    const fault: Fault = { fault: 'fill', peer: null, way: null, ms: null, percent: null };
    const screen = local().tell({ kind: 'status', node: 'n2', whole: false, state: { faults: [fault] } });
    expect(told(screen)).to.equal('AVAILABLE, but faults are injected on n2: heal');
  });

  it('reports the certificate that expires first', () => {
    const ends = (node: string, day: number) =>
      ({ kind: 'status', node, whole: false, state: { certificate_ends: Date.UTC(2027, 0, day) } }) as const;
    const screen = local().tell(ends('n1', 3), ends('n2', 2));
    expect(told(screen)).to.equal('AVAILABLE, but the certificate of n2 expires on 2027-01-02');
  });

  it('does not warn about a node that only the TUI cannot reach', () => {
    const members = ['n1', 'n2', 'n3'].map((id) => ({ id, address: '', connected: true, leaving: false }));
    const screen = watched().tell({
      kind: 'status',
      node: 'n1',
      whole: false,
      state: { members, responsive: ['n2', 'n3'] },
    });
    expect(told(screen.tell(downEvent('n3', 'ETIMEDOUT')))).to.equal('AVAILABLE, any one node can fail');
  });

  it('reports the connection error if no node responds', () => {
    const screen = watched();
    for (const id of ['n1', 'n2', 'n3']) screen.tell(downEvent(id, 'ECONNREFUSED'));
    expect(told(screen)).to.equal('NO RESPONSE from any node: ECONNREFUSED');
  });
});
