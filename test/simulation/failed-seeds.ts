import type { WorkName } from './swarm.js';

/**
 * Seeds that once broke a promise, and what was wrong then. `work`: what clients did, where the seed did not choose it. A change of the simulator changes what
 * each seed does, so every bug has a test of its own too.
 */
export const FAILED_SEEDS: readonly { readonly seed: number; readonly work?: WorkName; readonly found: string }[] = [
  { seed: 1, found: 'a rotten bit in identity.json went unnoticed: members refused each other for good' },
  { seed: 26, found: 'a node that stopped closed a file of its log while a run was read from it' },
  {
    seed: 51,
    found:
      'the checks: a node that had the newest version of each file was taken to say that it has the older ones too',
  },
  {
    seed: 82,
    found: 'a client whose session took five seconds to open told its calls NOT_LEADER, however long they might wait',
  },
  {
    seed: 245,
    work: 'queue',
    found: 'a read whose message to the leader was lost was not passed on again: it stood until its deadline',
  },
  { seed: 100_782, found: 'cluster time, cut to whole milliseconds, let a session end up to one too early' },
  {
    seed: 400_444,
    found:
      'the checks: what was acquired on top of a hold that was revoked counted as a hold that nobody had revoked, and the client as wronged when it could not release it',
  },
  { seed: 400_583, found: 'as 400444' },
  { seed: 401_153, found: 'as 400444: the client had not heard yet that it had lost both, and another had the lock' },
  { seed: 401_307, found: 'as 400444' },
  { seed: 401_854, found: 'as 400444' },
  { seed: 404_398, found: 'as 401153' },
  { seed: 404_540, found: 'as 401153' },
  { seed: 404_752, found: 'as 400444' },
  {
    seed: 401_202,
    work: 'caches',
    found:
      'the checks: what was acquired on top of a hold that was to end, and came together with word of that end, counted as a hold of its own',
  },
  { seed: 403_509, found: 'as 401202' },
  { seed: 404_119, found: 'as 401202' },
  {
    seed: 401_050,
    found:
      'a new leader went on from a cluster time that the leader before it had not heard: waits and holds that it had let begin ended too soon',
  },
  { seed: 402_543, found: 'as 401050' },
  { seed: 403_096, found: 'as 401050' },
  { seed: 403_116, found: 'as 401050' },
  { seed: 403_199, found: 'as 401050' },
  { seed: 404_430, work: 'locks', found: 'as 401050' },
  {
    seed: 10,
    found:
      'three starts in a row that were cut short by kills and power cuts counted as a state store that ends the process: it was set aside',
  },
  {
    seed: 286,
    work: 'queue',
    found:
      'the simulated state store forgot the rows of a transaction that was abandoned on its way, and kept its head',
  },
  {
    seed: 1045,
    found:
      'a leader that started again numbered its snapshots from one: the new one was taken for the one before, of an older term',
  },
  { seed: 1101, found: 'rows of a snapshot, or the answer to them, were lost on the way, and nobody sent them again' },
  {
    seed: 1306,
    work: 'queue',
    found: 'a row of the state store that had rotted was met while an entry was applied: nothing caught that',
  },
  {
    seed: 702_072,
    found:
      'the checks: with appends one at a time, one run each, a cluster got more to do than it could carry, for ever',
  },
  {
    seed: 70,
    found:
      'a member that was away refused the link to one that had joined meanwhile and led c: nobody else could tell it that there was one',
  },
  {
    seed: 92,
    found: 'a group that was not written down in time applied nothing, and without that nobody looked again',
  },
  { seed: 135, found: 'a long end of a log that was never committed was written anew, and filled the log, for ever' },
  {
    seed: 1523,
    found:
      'members that had just started, and knew no map yet, took one that was removed for one that had joined: it was never told',
  },
  { seed: 1661, found: 'as 1523' },
  {
    seed: 1381,
    found:
      'the checks: a member was lost for good just as its group gave it a vote, and of four voters another one was lost already',
  },
  {
    seed: 1635,
    work: 'queue',
    found: 'the checks: all members were lost for good but those that had been told to leave',
  },
  {
    seed: 1152,
    found: 'the checks: one that caught up in tiny steps was to have all that clients at work went on to ask for',
  },
  {
    seed: 2100,
    found: 'the checks: what a lost member had acknowledged counted no more once another one came under its name',
  },
  { seed: 3258, found: 'the checks: a leader was asked to hand over at a time that its own clock had not come to' },
  {
    seed: 3785,
    found: 'the checks: a client slept until all members that it knew had left, and was to be answered all the same',
  },
  {
    seed: 2880,
    found: 'the checks: while nobody answered, all members were told to leave, one by one, but for one that was lost',
  },
  {
    seed: 359,
    found: 'the checks: a client knew none but members that had left and one that was lost, and was to be answered',
  },
  { seed: 3121, found: 'the checks: a learner had to catch up, though another one had come in its place meanwhile' },
  { seed: 4122, found: 'the checks: a new node was asked for its identity before it had written one' },
  {
    seed: 4579,
    found: 'a command that waited was not sent to the new leader when a refused read had been the first to hear of it',
  },
  {
    seed: 4217,
    found:
      'a node whose admission was given to it again took an old list of members for a new one, and sent away who had joined since',
  },
  { seed: 4299, work: 'locks', found: 'a rotten bit in the version of identity.json was taken for another version' },
  {
    seed: 7987,
    found: 'the checks: a repeat that came with the turn of the first one was taken for somebody who passed a line',
  },
  {
    seed: 8950,
    found: 'the checks: an entry that nobody had seen before a power cut was dated by when it was read back',
  },
  {
    seed: 11_611,
    found: 'the checks: a client that had slept since it knew one node was waited for, though that node was not healed',
  },
  {
    seed: 14_770,
    found:
      'what an older connection had still on its way took the outcomes of waiting commands away from the one after it, and ended with them',
  },
  {
    seed: 17_562,
    found: 'who had left a shard with a long end that nobody commits never wrote that anew, and kept all of its log',
  },
  {
    seed: 20_714,
    found:
      'a member that was down kept its vote when a member left and fewer were to vote, and a healthy one lost its own',
  },
  {
    seed: 20_829,
    found:
      'the checks: an order was looked for in vain among those in which slow dequeues came before a size that counted their messages',
  },
  {
    seed: 47_446,
    found: 'a backup waited for TCP to repeat its call to a new leader, and died before it had written down a record',
  },
  {
    seed: 60_018,
    found: 'the checks: a removed node was told so in other words by a member that was reading its log anew',
  },
  {
    seed: 910_040,
    work: 'caches',
    found: 'a node that was told to stop ended before the last line that its cache gave back had left',
  },
  { seed: 930_026, work: 'caches', found: 'a backup wrote down what a lost node had left only a second later' },
  {
    seed: 910_069,
    found: 'a node that had missed its removal from a shard waited for ever to catch up there, and served no files',
  },
  { seed: 16, work: 'users', found: 'a restarted node enforced the permissions in its checkpoint until it caught up' },
  { seed: 25, work: 'users', found: 'as 16' },
];
