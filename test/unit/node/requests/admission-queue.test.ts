import { expect } from 'chai';
import { AdmissionQueue, type Turn } from '../../../../node/requests/admission-queue.js';

interface Command {
  readonly client: { readonly number: number };
  readonly bytes: Buffer;
  readonly name: string;
}

describe('admission queue', () => {
  let queue: AdmissionQueue<Command>;

  beforeEach(() => {
    queue = new AdmissionQueue();
  });

  function add(number: number, bytes: number, ...names: string[]): void {
    for (const name of names) queue.add({ client: { number }, bytes: Buffer.alloc(bytes), name });
  }

  function serve(count: number, turnOf: (name: string) => Turn = () => 'admitted'): string[] {
    const names: string[] = [];
    const admit = ({ name }: Command) => {
      names.push(name);
      return turnOf(name);
    };
    while (names.length < count && queue.serveNext(admit));
    return names;
  }

  it('shares the turns by bytes, and keeps the order of each connection', () => {
    add(1, 300, 'a1', 'a2');
    add(2, 110, 'b1', 'b2', 'b3', 'b4', 'b5', 'b6');
    expect(serve(9)).to.deep.equal(['b1', 'b2', 'a1', 'b3', 'b4', 'b5', 'a2', 'b6']);
    expect(queue.size).to.equal(0);
  });

  it('serves a small command next, even in the middle of a round of large ones', () => {
    for (let number = 1; number <= 10; number++) add(number, 1000, 'large', 'large');
    serve(13);
    add(11, 10, 'small');
    expect(serve(1)).to.deep.equal(['small']);
  });

  it('serves a large command although new small ones keep arriving', () => {
    add(1, 1000, 'large');
    const names = Array.from({ length: 30 }, (_, i) => {
      add(2 + i, 100, 'small');
      return serve(1);
    });
    expect(names.flat()).to.include('large');
  });

  it('does not count a dropped command as a turn of its connection', () => {
    add(1, 100, 'late', 'late', 'late', 'a');
    add(2, 150, 'b');
    expect(serve(5, (name) => (name === 'late' ? 'dropped' : 'admitted')).slice(3)).to.deep.equal(['a', 'b']);
  });

  it('holds only the connection of a blocked command, until it is unblocked', () => {
    add(1, 10, 'a1', 'a2');
    add(2, 100, 'b');
    expect(serve(9, (name) => (name === 'a1' ? 'blocked' : 'admitted'))).to.deep.equal(['a1', 'b']);
    expect([1, 2].map((number) => queue.precedes({ number }))).to.deep.equal([true, false]);
    queue.unblock();
    expect(serve(9)).to.deep.equal(['a1', 'a2']);
  });

  it('removes the commands of a closed connection', () => {
    add(1, 10, 'a1', 'a2');
    add(2, 100, 'b');
    expect(queue.removeAll({ number: 1 }).map(({ name }) => name)).to.deep.equal(['a1', 'a2']);
    expect([queue.size, serve(9)]).to.deep.equal([1, ['b']]);
  });
});
