# Zensical's settings. stage.py adds the navigation.
site_name: RaftMQ
docs_dir: pages
site_dir: site

theme:
  # The pages load nothing from other hosts.
  font: false
  features:
    - content.code.copy
    - navigation.footer
    - navigation.prune
    - navigation.sections
    - navigation.tabs
    - search.highlight

plugins:
  - search:
      # Chinese has no spaces, so each of its characters counts as a word.
      separator: '[\s\-_,:!=\[\]()\\"`/，。：；、（）]+|\.(?!\d)|(?=[\u4e00-\u9fff])|(?<=[\u4e00-\u9fff])'
  - offline

extra:
  polyfills:
    - path: assets/iframe-worker/index.js
      type: text/javascript

# These render the pages as GitHub does.
markdown_extensions:
  - sane_lists
  - tables
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } }
