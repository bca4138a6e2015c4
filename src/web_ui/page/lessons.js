// The six lessons. Lesson N belongs to chapter N of the course in docs/learn.

/**
 * @typedef {object} LessonPart
 * @property {string[]} [requests] The requests to send, in the words of `run` in practice.js.
 * @property {string} [caption] Replaces the captions of the requests' events, except those of a compaction.
 */

/**
 * @typedef {object} LessonScript
 * @property {string} title
 * @property {{title: string, name: string}} chapter The chapter's title, and its file name without the extension.
 * @property {'empty' | 'shop'} store The content of the lesson's new store.
 * @property {string} introduction The first caption.
 * @property {LessonPart[]} parts
 * @property {string} [tally] The heading for the lengths of the gets' paths, if the lesson compares them.
 */

/** @type {LessonScript[]} */
export const LESSONS = [
  {
    title: 'One write, two places',
    chapter: {title: 'The WAL', name: '1-wal'},
    store: 'empty',
    introduction: 'This store is empty. Memory is above the line, and the disk is below it. Press Next to put kiwi=29.',
    parts: [
      {requests: ['put kiwi=29']},
      {caption: 'A second put follows. Its key, apple, sorts before kiwi.'},
      {requests: ['put apple=115']},
      {caption: 'The WAL keeps the writes in order of arrival, so that none is lost. The memtable keeps them in key order, so that each is found quickly.'},
    ],
  },
  {
    title: 'A full memtable becomes an SSTable',
    chapter: {title: 'The memtable and the flush', name: '2-memtable'},
    store: 'shop',
    introduction: 'This memtable is full at four entries, and it has two. Each key has its own column: keys run from left to right, and older data lies lower.',
    parts: [
      {requests: ['put apple=115'], caption: 'apple=115 is the third entry. It hides the older versions of apple on disk, which are crossed out.'},
      {requests: ['put plum=68']},
      {caption: 'That was a flush. The new SSTable is a sorted file that never changes. It has the newest data on disk, so it lies on top of L0.'},
    ],
  },
  {
    title: 'A get skips most SSTables',
    chapter: {title: 'The SSTable', name: '3-sstable'},
    store: 'shop',
    introduction: 'Each bar on the disk is an SSTable, and spans its key range. A get drops a line at its key. Press Next to get quince.',
    parts: [
      {requests: ['get quince']},
      {caption: 'The line missed both bars of L0: quince is outside their key ranges. The next key, grape, is inside both.'},
      {requests: ['get grape']},
      {caption: 'Each SSTable has a Bloom filter, a small summary of its keys. Two filters ruled grape out. The next key, lime, was never written.'},
      {requests: ['get lime']},
      {caption: 'Key ranges and Bloom filters skip most SSTables. In any other SSTable, the index leads the get to a single block.'},
    ],
  },
  {
    title: 'A delete is a write',
    chapter: {title: 'Reads', name: '4-reads'},
    store: 'shop',
    introduction: 'The disk has two versions of pear. A get looks from the top down, and stops at the first version that it meets.',
    parts: [
      {requests: ['get pear']},
      {caption: 'SSTables never change, so a delete cannot remove pear from them. Press Next to delete it anyway.'},
      {requests: ['del pear', 'get pear']},
      {caption: 'The get stopped at the tombstone. Both older versions of pear stay on disk, crossed out, until a compaction leaves them out.'},
    ],
  },
  {
    title: 'A compaction shortens the read path',
    chapter: {title: 'Compaction', name: '5-compaction'},
    store: 'shop',
    introduction: 'Each flush adds an SSTable that a get may have to check. The same get runs three times in this lesson: count the SSTables on its path.',
    tally: 'SSTables on the path of get grape',
    parts: [
      {requests: ['get grape']},
      {requests: ['put apple=115', 'put plum=68'], caption: 'Two puts fill the memtable, and a flush adds a third SSTable to L0.'},
      {requests: ['get grape']},
      {requests: ['put fig=10', 'put kiwi=30', 'put pear=49', 'put lemon=22'], caption: 'Four more puts fill the next memtable, and a flush adds a fourth SSTable to L0.'},
      {requests: ['get grape']},
      {caption: 'All data is in one sorted run now, so a get checks only one SSTable. The price was to write the same entries again.'},
    ],
  },
  {
    title: 'A crash loses no write',
    chapter: {title: 'The manifest and recovery', name: '6-recovery'},
    store: 'shop',
    introduction: 'The writes in the memtable are in no SSTable yet. This lesson adds kiwi=29 to them, and then kills the process.',
    parts: [
      {requests: ['put kiwi=29', 'kill']},
      {caption: 'The manifest listed the SSTables, and the WAL restored the memtable. Recovery needs nothing else.'},
    ],
  },
];
