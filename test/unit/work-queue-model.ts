/** The plainest work queues there can be: a list of messages that is searched for everything. What it answers the real ones have to answer. */
import { backoffDelay, jitterDelay } from '../../node/services/queues/settlement.js';

const NEVER = Number.POSITIVE_INFINITY;
const MINUTE = 60_000;
/** A worker has what it has not confirmed for so long at most, ms; and one that comes back unconfirmed so often counts as confirmed. */
const UNCONFIRMED = { ms: 30_000, most: 20 };
export const QUEUES = ['jobs', 'done'];
export type State = 'ready' | 'delayed' | 'taken' | 'lent' | 'dead';

export interface Job {
  readonly queue: string;
  readonly id: number;
  readonly priority: number;
  /** It comes again and again. */
  readonly every: number;
  state: State;
  deliveries: number;
  failures: number;
  /** When it changes by itself: counted time while somebody has it, a date otherwise. */
  due: number;
  /** When it goes, a date; of one that comes again, after how long. */
  end: number;
  holder: number;
  /** Its worker has yet to confirm it. */
  open: boolean;
  /** How often it came back so. */
  unheard: number;
  /** It came back from a worker that died: how long it is to be alone with the next one, 0: it need not; and whether it waits for that. */
  apart: number;
  waits: boolean;
  /** Until then its worker gets nothing else, counted time; 0: it may. */
  alone: number;
}

/** What a command asked for, and what it was given and has not confirmed. */
export interface Ask {
  readonly queue: string;
  readonly session: number;
  readonly lane: number;
  readonly most: number;
  readonly visibility: number;
  readonly form: 'take' | 'takeAll' | 'work';
  deadline: number;
  waited: boolean;
  given: (readonly [job: Job, delivery: number])[];
}

/** All queues. */
export class WorkQueueModel {
  jobs: Job[] = [];
  line: Ask[] = [];
  loans: Ask[] = [];
  settled: unknown[] = [];
  /** Counted, and as a date, which may be ahead. */
  time = 0;
  date = 0;
  /** The rules hold that came with dates. */
  dated = false;
  /** Sessions that need not be careful any more, and those that have less than before. */
  #released = new Set<number>();
  #eased = new Set<number>();
  /** How many may be taken, and how often a message may fail. */
  readonly limits = new Map(QUEUES.map((queue) => [queue, { most: NEVER, failures: 5 }]));
  readonly #last = new Map(QUEUES.map((queue) => [queue, 0]));
  readonly #names = new Map<string, { id: number; until: number; old: boolean }>();
  /** Those that come again and again, by name. */
  readonly #lasting = new Map<string, Job>();

  in(queue: string, ...states: State[]): Job[] {
    const jobs = this.jobs.filter((job) => job.queue === queue && states.includes(job.state));
    return jobs.sort((a, b) => b.priority - a.priority || a.id - b.id);
  }

  produce(queue: string, priority = 4, delay = 0, expire = 0, every = 0, name = ''): [number, boolean] {
    const key = `${queue} ${name}`;
    const lasting = this.#lasting.get(key);
    const named = this.#names.get(key);
    const known = lasting?.id ?? (named !== undefined && named.until > this.time ? named.id : undefined);
    if (known !== undefined && (!this.dated || every === 0)) return [known, true];
    if (lasting !== undefined) {
      const isAlike = lasting.every === every && lasting.priority === priority && lasting.end === (expire || NEVER);
      if (isAlike) return [lasting.id, true];
      this.drop(lasting);
    }
    const id = (this.#last.get(queue) ?? 0) + 1;
    this.#last.set(queue, id);
    if (name !== '' && every === 0) this.#names.set(key, { id, until: this.time + 300_000, old: !this.dated });
    const end = expire === 0 ? NEVER : every > 0 ? expire : this.date + delay + expire;
    const wait = delay || every;
    const [state, due]: [State, number] = wait > 0 ? ['delayed', this.date + wait] : ['ready', end];
    const fresh = { deliveries: 0, failures: 0, holder: 0, open: false, unheard: 0, apart: 0, waits: false, alone: 0 };
    const job = { queue, id, priority, every, state, due, end, ...fresh };
    this.jobs.push(job);
    if (name !== '' && every > 0) {
      this.#lasting.set(key, job);
      // Before dates there was one place for a name, whatever it stood for.
      if (named?.old) this.#names.delete(key);
    }
    return [id, false];
  }

  /** How many more may be taken. */
  free(queue: string): number {
    return (this.limits.get(queue)?.most ?? 0) - this.in(queue, 'taken').length;
  }

  /** What a worker has. */
  hand(session: number): Job[] {
    return this.jobs.filter(({ state, holder }) => state === 'taken' && holder === session);
  }

  /** Undefined when there is nothing for it, or not yet. `ahead`: so many in line got nothing yet. */
  give(ask: Ask, ahead = this.line.filter(({ queue }) => queue === ask.queue).length): unknown {
    const jobs = this.#chosen(ask, ahead).slice(0, Math.max(0, this.free(ask.queue)));
    if (jobs.length === 0) return undefined;
    const held = jobs[0]?.waits === true;
    for (const job of jobs) {
      if (job.waits) Object.assign(job, { waits: false, alone: this.time + job.apart });
      job.deliveries++;
      job.state = ask.form === 'work' ? 'taken' : 'lent';
      job.open = this.dated && ask.form === 'work';
      job.due =
        ask.form === 'work'
          ? this.time + (job.open ? Math.min(ask.visibility, UNCONFIRMED.ms) : ask.visibility)
          : NEVER;
      job.holder = ask.session;
    }
    ask.given = jobs.map((job) => [job, job.deliveries]);
    this.loans.push(ask);
    if (held && !ask.waited) this.serve(ask.queue);
    return ask.form === 'take' ? jobs[0]?.id : jobs.map(({ id, deliveries, failures }) => [id, deliveries, failures]);
  }

  #chosen({ queue, session, form, most }: Ask, ahead: number): Job[] {
    const ready = this.in(queue, 'ready').slice(0, most);
    if (form !== 'work') return ready;
    const hand = this.hand(session);
    if (hand.some(({ alone }) => alone > 0)) return [];
    const waiting = this.in(queue, 'delayed').filter(({ waits }) => waits);
    const [first, next] = [waiting[0], ready[0]];
    if (first === undefined) return ready;
    if (next !== undefined && (first.priority - next.priority || next.id - first.id) < 0) return ready;
    if (hand.length === 0) return waiting.slice(0, 1);
    return ahead < waiting.length ? [] : ready;
  }

  serve(queue: string): void {
    for (let ahead = 0; ; ahead++) {
      const ask = this.line.filter((one) => one.queue === queue)[ahead];
      if (ask === undefined) return;
      const given = this.give(ask, ahead);
      if (given === undefined) continue;
      this.line.splice(this.line.indexOf(ask), 1);
      this.settled.push([ask.session, ask.lane, given]);
      ahead = -1;
    }
  }

  /** An entry is over: who has less than before may get more. */
  ease(): void {
    const isCareful = this.jobs.some(({ apart, unheard }) => apart + unheard > 0);
    const sessions = new Set([...this.#released, ...(isCareful ? this.#eased : [])]);
    this.#released.clear();
    this.#eased.clear();
    for (const session of sessions)
      for (const { queue } of this.line.filter((ask) => ask.session === session).sort((a, b) => a.lane - b.lane))
        this.serve(queue);
  }

  /** Its worker has it no more. */
  #leave(job: Job): void {
    if (job.state === 'taken') this.#eased.add(job.holder);
    if (job.alone > 0) this.#released.add(job.holder);
    Object.assign(job, { open: false, alone: 0 });
  }

  drop(job: Job): void {
    this.#leave(job);
    this.jobs = this.jobs.filter((one) => one !== job);
    for (const [name, one] of this.#lasting) if (one === job) this.#lasting.delete(name);
  }

  back(job: Job, delay = 0): void {
    this.#leave(job);
    if (delay > 0) Object.assign(job, { state: 'delayed', due: this.date + delay });
    else if (job.end <= this.date) this.drop(job);
    else Object.assign(job, { state: 'ready', due: job.end });
  }

  fail(job: Job, delay: number | null): void {
    job.failures++;
    if (job.failures >= (this.limits.get(job.queue)?.failures ?? 0)) this.die(job);
    else this.handBack(job, delay ?? backoffDelay(job.queue, job.id, job.failures));
  }

  /** The session of its worker has ended: a failure of what was alone with it. */
  lose(job: Job, alone: boolean): void {
    if (!this.dated) {
      this.fail(job, 0);
      return;
    }
    if (job.open && job.unheard < UNCONFIRMED.most) {
      job.unheard++;
      this.back(job);
      return;
    }
    job.apart = alone ? job.apart || MINUTE : 4 * job.apart || MINUTE;
    const delay = jitterDelay(job.queue, job.id, job.deliveries);
    if (alone) this.fail(job, delay);
    else this.handBack(job, delay);
  }

  /** Somebody said what became of it, and is alive. */
  spoken(job: Job): void {
    Object.assign(job, { unheard: 0, apart: 0 });
  }

  /** By a worker that had it: so it was taken in time. */
  handBack(job: Job, delay: number): void {
    job.end = NEVER;
    this.back(job, delay);
  }

  die(job: Job): void {
    this.#leave(job);
    this.spoken(job);
    Object.assign(job, { state: 'dead', due: NEVER, end: NEVER, waits: false });
  }

  /** [how, last delivery, the job if it is the receipt's] */
  judge(queue: string, id: number, delivery: number): [number, number, Job?] {
    const job = this.jobs.find((one) => one.queue === queue && one.id === id);
    if (job === undefined) return [id <= (this.#last.get(queue) ?? 0) ? 1 : 3, delivery];
    if (delivery > job.deliveries) return [3, job.deliveries];
    if (delivery < job.deliveries || job.state === 'lent') return [2, job.deliveries];
    return [job.state === 'taken' ? 0 : 1, delivery, job];
  }

  /** Confirmed: what was only lent is gone. */
  confirm(which: (ask: Ask) => boolean): void {
    for (const ask of this.loans.filter(which))
      for (const [job, delivery] of ask.given)
        if (ask.form !== 'work') this.drop(job);
        else if (this.jobs.includes(job) && job.open && job.deliveries === delivery) this.#receive(job, ask);
    this.loans = this.loans.filter((ask) => !which(ask));
  }

  /** It is back already, if it was long on its way; then it is the worker's again unless that may have no more. */
  #receive(job: Job, { session, visibility }: Ask): void {
    if (job.state !== 'taken' && this.free(job.queue) <= 0) return;
    if (job.state !== 'taken') job.holder = session;
    Object.assign(job, { state: 'taken', open: false, due: this.time + visibility });
  }

  /** Given up, or over with its session: those who only wait are gone, and what was given comes back. */
  giveUp(which: (ask: Ask) => boolean, isEnd = false): void {
    this.line = this.line.filter((ask) => !which(ask));
    const loans = this.loans.filter(which);
    this.loans = this.loans.filter((ask) => !which(ask));
    for (const ask of loans)
      if (!isEnd || ask.form !== 'work')
        for (const [job, delivery] of ask.given)
          if (this.jobs.includes(job) && /taken|lent/.test(job.state) && job.deliveries === delivery) this.back(job);
  }

  /** Time passes, and the cluster may have been stopped for a while before. */
  pass(ms: number, stopped = 0): void {
    this.time += ms;
    this.date += ms + stopped;
    const over = this.jobs.filter(({ alone }) => alone > 0 && alone <= this.time);
    for (const job of over.sort((a, b) => a.alone - b.alone || a.holder - b.holder)) {
      job.alone = 0;
      this.#released.add(job.holder);
    }
    for (;;) {
      const late = (job: Job) => (job.state === 'taken' ? this.time : this.date) - job.due;
      const job = [...this.jobs].sort((a, b) => late(b) - late(a) || compare(placeOf(a), placeOf(b)) || a.id - b.id)[0];
      const ask = [...this.line].sort((a, b) => a.deadline - b.deadline)[0];
      const [jobIs, askIs] = [job ? late(job) : -NEVER, this.time - (ask?.deadline ?? NEVER)];
      if (Math.max(jobIs, askIs) < 0) break;
      if (job !== undefined && jobIs >= askIs) {
        this.#fire(job);
        this.serve(job.queue);
      } else if (ask !== undefined) {
        this.line.splice(this.line.indexOf(ask), 1);
        this.settled.push([ask.session, ask.lane, ask.form === 'take' ? null : []]);
      }
    }
    this.ease();
  }

  #fire(job: Job): void {
    if (job.state === 'taken' && job.open) {
      this.back(job);
      // Its worker may still say that it came.
      job.open = this.jobs.includes(job);
    } else if (job.state === 'taken') this.fail(job, 0);
    else if (job.state === 'ready') this.drop(job);
    else if (job.every > 0) {
      while (job.due <= this.date) job.due += job.every;
      this.produce(job.queue, job.priority, 0, job.end === NEVER ? 0 : job.end);
    } else {
      job.waits = job.apart > 0 && !job.waits;
      this.back(job, job.waits ? job.apart : 0);
    }
  }
}

const compare = (a: string, b: string) => (a < b ? -1 : a > b ? 1 : 0);
/** What becomes due at the same time does so by the names of backlogs: the normal priority first, then by digit. */
const placeOf = ({ queue, priority }: Job) => `${queue}${priority === 4 ? '' : `\u0002${priority}`}`;
