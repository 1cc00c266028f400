# `make docs` builds this site with Zensical, from the pages that tools/site_pages.py has gathered.
site_name: pyraft-fast
site_description: A replicated state machine for Python that speaks the Redis protocol
docs_dir: build/pages
site_dir: build/site
strict: true
use_directory_urls: false
extra_css: [site.css]

theme:
  font: false # it would come from the network
  features: [content.code.copy, navigation.footer, navigation.sections, navigation.tabs, search.highlight]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true

plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [.]
          options:
            allow_inspection: false
            docstring_style: null
            filters: ["!^_", "^__getitem__$"]
            heading_level: 3
            members_order: source
            merge_init_into_class: true
            show_attribute_values: false
            show_root_full_path: false
            show_root_heading: true
            show_signature_annotations: true
            show_source: false

nav:
  - Start:
      - Overview: index.md
      - contents.md
      - install.md
      - Tutorial: tutorial.md
      - from-pyraft.md
      - from-redis.md
  - Understand:
      - how-it-works.md
      - guarantees.md
      - pitfalls.md
  - Program:
      - handlers.md
      - machines.md
      - indexes.md
      - timers.md
      - calls.md
      - web.md
      - background.md
      - ready.md
      - testing.md
      - changing.md
  - Operate:
      - deploy.md
      - operations.md
      - sizing.md
      - backup.md
      - sql.md
      - security.md
      - monitoring.md
      - troubleshooting.md
  - Optional parts:
      - groups.md
      - zookeeper.md
  - Look up:
      - api.md
      - commands.md
      - settings.md
      - limits.md
      - performance.md
      - CHANGELOG.md
      - advisories.md
      - security-policy.md
  - Contributing:
      - CONTRIBUTING.md
      - ARCHITECTURE.md
      - contributing/internals.md
      - contributing/compiled-modules.md
      - contributing/formats.md
      - contributing/extending.md
      - contributing/testing.md
      - contributing/design-measurements.md
