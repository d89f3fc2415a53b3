# `make site` builds the manual with this. hooks.py takes the navigation from docs/README.md.
site_name: Sheaf
docs_dir: ../../docs
site_dir: ../../bin/site
use_directory_urls: false
hooks: [hooks.py]
theme:
  name: material
  font: false # it would come from another host
  features: [navigation.sections, search.highlight]
markdown_extensions: [tables, fenced_code, toc]
