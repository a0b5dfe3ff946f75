/**
 * Tests that the data directories of the latest release still load and serve their contents. The other fixtures in
 * `test/released` are in `release-compatibility.ci.test.ts`.
 */
import { useArchivedCluster } from '../../support/released/clusters.js';
import { testContentsOfRelease0100 } from '../../support/released/contents-0.10.0.js';

describe('the data directories of release 0.10.0', () => {
  testContentsOfRelease0100(useArchivedCluster('69a19e04'));
});
