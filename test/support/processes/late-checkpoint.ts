/**
 * A preload that postpones a node's checkpoints until its changed rows first reach the size in the URL's `bytes`. The
 * node must run from `program.js`, because its bundle has its own copy of the class.
 */
import { Checkpoints } from '../../../node/replication/checkpoints/checkpoints.js';

const bytes = Number(new URL(import.meta.url).searchParams.get('bytes'));
const { checkDue } = Checkpoints.prototype;

Checkpoints.prototype.checkDue = function () {
  if (this.unflushedBytes < bytes) return;
  Checkpoints.prototype.checkDue = checkDue;
  this.checkDue();
};
