// Where the arrow keys lead in the picture.

const middle = (element) => {
  const r = element.getBoundingClientRect();
  return [r.x + r.width / 2, r.y + r.height / 2];
};

/** Left and right go through everything row by row, so that nothing is out of reach; up and down go to what is nearest. */
export function neighbour(scene, here, key) {
  const all = [...scene.querySelectorAll(':scope > button:not([inert])')].map((element) => [...middle(element), element]), [x, y] = middle(here);
  if (key === 'ArrowLeft' || key === 'ArrowRight') {
    const order = all.sort((a, b) => Math.round(a[1]) - Math.round(b[1]) || a[0] - b[0]).map((it) => it[2]);
    return order[order.indexOf(here) + (key === 'ArrowLeft' ? -1 : 1)];
  }
  const far = ([a, b]) => {
    const along = key === 'ArrowDown' ? b - y : y - b;
    return along > 2 ? along + Math.abs(a - x) * 3 : Infinity;
  };
  return all.filter((it) => far(it) < Infinity).sort((a, b) => far(a) - far(b))[0]?.[2];
}
