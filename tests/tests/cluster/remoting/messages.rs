//! Properties, sizes and delays of classic messages.
